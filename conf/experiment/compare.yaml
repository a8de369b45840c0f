# @package _global_
# which optimizer reaches which accuracy, and when? every optimizer on the digits, 8 equal workers
# About 5 s per optimizer and seed, in simulation.
#   distopt run -m experiment=compare seed=0,1,2,3,4
defaults:
  - override /dataset: digits
  - override /model: mlp
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 8
epochs: 40
hydra:
  sweeper:
    params:
      optimizer: glob(*)
