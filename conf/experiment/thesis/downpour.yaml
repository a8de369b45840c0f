# @package _global_
# figures 2.13 and 3.2 (D2, D3): does Downpour train with 10 workers and fail with 20, or with a longer window?
# About 2 minutes per run on two cores, 8 runs per seed.
#   distopt run -m experiment=thesis/downpour seed=0,1,2,3,4
defaults:
  - thesis/setup
  - override /optimizer: downpour
  - _self_
workers: 10
epochs: 5
optimizer:
  window: 1
hydra:
  sweeper:
    params:
      workers: 10,20
      optimizer.window: 1,5,10,20
