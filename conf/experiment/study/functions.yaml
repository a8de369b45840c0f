# @package _global_
# quadratic functions, each worker with some of its own, noisy gradients, and an optimum that is known
defaults:
  - override /dataset: quadratics
  - override /model: quadratics
  - override /local: sgd
  - override /launcher: sim
dataset:
  curvatures: null
  optima: null
  functions: 32
  dimension: 20
model:
  noise: 0.3
batch_size: 1
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
epochs: null
steps: 200
evaluate:
  points: 12
