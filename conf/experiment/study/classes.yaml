# @package _global_
# an MLP on non-IID digits: each worker has few classes
defaults:
  - override /dataset: digits
  - override /model: mlp
  - override /launcher: sim
dataset:
  partition: dirichlet
  alpha: 0.3
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
epochs: null
steps: 100  # of every worker, however many samples it has
evaluate:
  points: 12
  samples: 1000
