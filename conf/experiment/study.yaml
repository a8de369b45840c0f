# @package _global_
# which optimizer is fastest with how many workers, on equal, unequal and straggling ones? all of them, as they are set
# About 8 s per run on two cores, 660 runs per seed. The defaults are untuned: `distopt tune` tunes each optimizer first.
#   distopt run -m experiment=study seed=0,1,2,3,4
defaults:
  - override /dataset: mnist_or_fashion
  - override /model: mlp
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 16
epochs: 5  # 146 local steps for each of 64 workers
evaluate:
  points: 20
  samples: 1000
hydra:
  sweeper:
    params:
      optimizer: glob(*)
      workers: 8,16,32,64
      cluster: homogeneous,heterogeneous,stragglers
