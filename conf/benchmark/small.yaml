# two small models on 16 workers, with the tuned baselines that distopt ships
version: 4  # names the folder of the stored baselines; raise it with any change that makes them stale
workloads:  # overrides of `distopt advise`; final_seeds fresh seeds measure each window of a search
  mnist: >-
    dataset=mnist dataset.partition=dirichlet dataset.alpha=0.3 model=mlp model.hidden=[32] batch_size=16
    evaluate.average=polynomial metric=average_accuracy target=0.95 final_seeds=6
  text: >-
    dataset=austen dataset.context=16 dataset.validation_fraction=0.002
    model=gpt model.width=32 model.layers=1 model.heads=2 model.tied=false batch_size=8
    evaluate.average=polynomial metric=average_bits_per_byte target=2.9 final_seeds=3
settings: workers=16 epochs=null steps=20000 evaluate.samples=100 budget=per_worker clients.weighting=equal  # of all workloads
optimizers:  # the baselines, beside one worker
  - synchronous
  - synchronous compression=both compression@compression.commits=int8
  - averaging
  - diloco
  - diloco compression=both compression@compression.commits=int8  # int8 in both directions
  - scaffold
  - sgp
  - agn
  - adag
  - fedbuff optimizer.buffer=1 optimizer.exponent=0  # asynchronous local SGD, whose server rate is searched
variants:  # what tables call the settings of some baselines
  int8: compression=both compression@compression.commits=int8
  unbuffered: optimizer.buffer=1 optimizer.exponent=0
searches: 2  # of each method on each workload, with different seeds
windows: [1, 4, 16, 64, 256]
trials: 12  # at most, at each window
server_momentum: true  # also search the inner optimizer's momentum where it runs at the server, as in synchronous SGD
worker_momentum: true  # and where the workers run it
ratios: [0.1, 1, 3, 10, 30, 100]  # exchange time / step time
clusters:  # where all machines have equal links, and the shards of a parameter server share those of the workers
  homogeneous: cluster=homogeneous cluster.network.shared=true
  stragglers: cluster=stragglers cluster.stragglers.per=step cluster.network.shared=true
other_clusters:  # shown on request, as in cluster=single_server
  single_server: cluster=homogeneous cluster.server.colocated=false cluster.network.shared=true
