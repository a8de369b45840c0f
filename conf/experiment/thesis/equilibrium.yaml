# @package _global_
# figures 2.7 to 2.11 (D16): when does the elastic force of EASGD balance the gradient?
# Ten seconds per run.
#   distopt run -m experiment=thesis/equilibrium seed=0,1,2
defaults:
  - override /optimizer: easgd
  - override /local: sgd
  - override /model: beale
  - override /dataset: none
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 5
epochs: 40  # without effect, but part of the published runs' fingerprints
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
clients:
  weighting: equal
optimizer:
  window: 30
  rho: 5.0
  elastic_learning_rate: 1.0e-5
local:
  learning_rate: 1.0e-5
model:
  noise: 10.0
stop:
  updates: 4000  # 120,000 local steps of each worker
evaluate:
  every: 1
hydra:
  sweeper:
    params:
      optimizer.window: 10,30,50
