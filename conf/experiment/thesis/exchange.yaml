# @package _global_
# section 2.3.3 (D15): does AEASGD diverge with a window of 1, as in the thesis's simulation with alpha = 1 and 40 workers?
# A few seconds per run. As there, pull and commit are two messages; optimizer.atomic=true is the control.
#   distopt run -m experiment=thesis/exchange seed=0,1,2,3,4
defaults:
  - override /optimizer: aeasgd
  - override /local: sgd
  - override /model: booth
  - override /dataset: none
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 40
epochs: 40  # without effect, but part of the published runs' fingerprints
budget: per_worker  # as published
clients:
  weighting: equal
optimizer:
  window: 1
  rho: 5.0
  elastic_learning_rate: 0.2
  atomic: false
local:
  learning_rate: 1.0e-4
model:
  start: [90.0, 90.0]
cluster:
  step:
    seconds: 0.01
  network:  # a message takes as long as a step, so that exchanges overlap
    collective: server
    up: {latency_s: 0.01}
    down: {latency_s: 0.01}
stop:
  updates: 8000
evaluate:
  points: 50
hydra:
  sweeper:
    params:
      optimizer.elastic_learning_rate: 0.01,0.2
