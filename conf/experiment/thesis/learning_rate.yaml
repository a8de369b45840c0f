# @package _global_
# up to which learning rates does Downpour with SGD workers train, by number of workers and step times?
# About 2 minutes per run on two cores, 24 runs per seed.
#   distopt run -m experiment=thesis/learning_rate seed=0,1,2
defaults:
  - thesis/setup
  - override /optimizer: downpour
  - override /local: sgd
  - override /cluster: homogeneous
  - _self_
epochs: 5
optimizer:
  window: 1
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
hydra:
  sweeper:
    params:
      workers: 10,40
      cluster.step.law: gamma,exponential
      local.learning_rate: 0.01,0.02,0.04,0.08,0.16,0.32
