# @package _global_
# figures 2.14, 2.15, 3.5 and 3.6 (D4, D5): does DynSGD train with 20 workers, and what do longer windows change?
# About 12 minutes per run on two cores, 4 runs per seed.
#   distopt run -m experiment=thesis/dynsgd seed=0,1,2
defaults:
  - thesis/setup
  - override /optimizer: dynsgd
  - _self_
optimizer:
  window: 1
hydra:
  sweeper:
    params:
      optimizer.window: 1,3,10,30
