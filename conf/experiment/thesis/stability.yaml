# @package _global_
# above which gain does Downpour diverge on a quadratic? every coordinate is a separate system
# A second per run, 3 runs per seed. Critical gain of 20 workers with step times that do not vary: 2 sin(π / 78) = 0.0805.
#   distopt run -m experiment=thesis/stability seed=0,1,2
defaults:
  - override /optimizer: downpour
  - override /local: sgd
  - override /model: quadratic
  - override /dataset: none
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 20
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
  learning_rate: 1.0  # the gain of a coordinate is then its curvature
model:
  start: [1, 1, 1, 1, 1, 1]
  curvatures: [0.07, 0.075, 0.08, 0.085, 0.09, 0.095]
stop:
  updates: 2000
evaluate:
  points: 20
hydra:
  sweeper:
    params:
      cluster.step.law: deterministic,gamma,exponential
