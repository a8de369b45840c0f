# @package _global_
# figures 4.3 and 4.5 (D18): how strongly does ADAG scale for each gamma, and how does this change accuracy?
# About 10 minutes per run on two cores, 3 runs per seed.
#   distopt run -m experiment=thesis/adag seed=0,1,2
defaults:
  - thesis/setup
  - override /optimizer: adag
  - _self_
optimizer:
  window: 15
  gamma: 1.0e-4
hydra:
  sweeper:
    params:
      optimizer.gamma: 1e-3,1e-4,1e-5
