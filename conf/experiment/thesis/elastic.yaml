# @package _global_
# figure 2.17 (D14): is AEASGD's validation accuracy above its training accuracy?
# About 2 minutes per run on two cores, 3 runs per seed.
#   distopt run -m experiment=thesis/elastic seed=0,1,2
defaults:
  - thesis/setup
  - override /optimizer: aeasgd
  - _self_
epochs: 5
optimizer:
  window: 15
  atomic: false  # dist-keras pulls, then commits
hydra:
  sweeper:
    params:
      optimizer.window: 1,15,30
