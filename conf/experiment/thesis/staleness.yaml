# @package _global_
# figures 2.1 and 4.2 (D1): how is staleness distributed, and how does that depend on step times?
# A second per run, 12 runs per seed; `distopt predict experiment=thesis/staleness workers=60` needs no training.
#   distopt run -m experiment=thesis/staleness seed=0,1,2
defaults:
  - override /optimizer: downpour
  - override /local: sgd
  - override /model: quadratic
  - override /dataset: none
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 10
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
  window: 1
local:
  learning_rate: 1.0e-4
stop:
  updates: 10000
evaluate:
  points: 1
hydra:
  sweeper:
    params:
      workers: 10,20,30,60
      cluster.step.law: deterministic,gamma,exponential
