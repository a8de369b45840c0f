# @package _global_
# figure 4.4 (D19): does ADAG remove the early peak in the loss of AGN with 30 workers?
# About 4 minutes per run on two cores, 4 runs per seed.
#   distopt run -m experiment=thesis/spike seed=0,1,2,3,4
defaults:
  - thesis/setup
  - override /optimizer: agn
  - _self_
workers: 30
epochs: 10
optimizer:
  window: 15
evaluate:
  points: 100  # a peak is short
hydra:
  sweeper:
    params:
      optimizer: agn,adag
      optimizer.window: 10,15
