# @package _global_
# figure 2.4 (D17): does model averaging reach the minimum of Beale's function more often with more workers?
# A few seconds per run. All workers begin at model.start; `python -m scripts.thesis` draws random starts.
#   distopt run -m experiment=thesis/averaging seed=0,1,2
defaults:
  - override /optimizer: averaging
  - override /local: sgd
  - override /model: beale
  - override /dataset: none
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 1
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
  window: 100
local:
  learning_rate: 1.0e-4
model:
  noise: 3.162  # a variance of 10
stop:
  updates: 1000
hydra:
  sweeper:
    params:
      workers: 1,2,5,10
      optimizer.window: 1,100
