# One distopt command on two nodes of four GPUs, with an image that has CUDA: kubectl create -f rayjob-gpu.yaml
apiVersion: ray.io/v1
kind: RayJob
metadata:
  generateName: distopt-
spec:
  entrypoint: >-
    distopt run workers=8 optimizer=diloco model=gpt dataset=pydoc launcher.exchange=allreduce
    launcher.gpus_per_actor=1 launcher.address=auto output=/results
  shutdownAfterJobFinishes: true
  rayClusterSpec:
    rayVersion: 2.61.0 # that of the image
    authOptions: {mode: token}
    headGroupSpec:
      rayStartParams: {}
      template:
        spec:
          securityContext: {fsGroup: 1000} # the user of the image may write results
          containers:
            - name: ray-head
              image: registry.example.org/distopt
              resources: {limits: {cpu: "4", memory: 32Gi, ephemeral-storage: 64Gi}} # for snapshots and checkpoints
              volumeMounts: [{mountPath: /results, name: results}, {mountPath: /dev/shm, name: shm}]
          volumes:
            - {name: results, persistentVolumeClaim: {claimName: results}}
            - {name: shm, emptyDir: {medium: Memory, sizeLimit: 16Gi}}
    workerGroupSpecs:
      - groupName: workers
        replicas: 2
        minReplicas: 2
        maxReplicas: 2
        rayStartParams: {}
        template:
          spec:
            containers:
              - name: ray-worker
                image: registry.example.org/distopt
                resources: {limits: {cpu: "16", memory: 64Gi, nvidia.com/gpu: 4}}
                volumeMounts: [{mountPath: /dev/shm, name: shm}]
            volumes:
              - {name: shm, emptyDir: {medium: Memory, sizeLimit: 16Gi}}
