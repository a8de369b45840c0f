# One distopt command on a Ray cluster of its own: kubectl create -f rayjob.yaml
apiVersion: ray.io/v1
kind: RayJob
metadata:
  generateName: distopt-
spec:
  entrypoint: distopt run workers=16 launcher.address=auto output=/results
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
              resources: {limits: {cpu: "4", memory: 8Gi}}
              volumeMounts: [{mountPath: /results, name: results}, {mountPath: /dev/shm, name: shm}]
          volumes:
            - {name: results, persistentVolumeClaim: {claimName: results}}
            - {name: shm, emptyDir: {medium: Memory, sizeLimit: 4Gi}}
    workerGroupSpecs:
      - groupName: workers
        replicas: 4
        minReplicas: 4
        maxReplicas: 4
        rayStartParams: {}
        template:
          spec:
            containers:
              - name: ray-worker
                image: registry.example.org/distopt
                resources: {limits: {cpu: "8", memory: 16Gi}}
                volumeMounts: [{mountPath: /dev/shm, name: shm}]
            volumes:
              - {name: shm, emptyDir: {medium: Memory, sizeLimit: 4Gi}}
