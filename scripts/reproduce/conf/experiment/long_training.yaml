# @package _global_
# a character model below its critical batch size, on a network where an exchange takes 30 steps
#   distopt run --config-dir scripts/reproduce/conf experiment=long_training
# `python -m scripts.reproduce.long_training` tunes four methods on it.
defaults:
  - override /optimizer: diloco
  - override /model: letters
  - override /dataset: austen
  - override /launcher: sim
workers: 16
budget: per_worker  # as published
clients:
  weighting: equal
batch_size: 8
epochs: null
dataset:
  context: 4
  validation_fraction: 0.02
cluster:
  step:
    seconds: 0.01
  network:  # the 4,083 parameters are sent and received in 0.3 s
    collective: ring
    up: {bytes_per_s: 108880, latency_s: 0.0}
    down: {bytes_per_s: 108880, latency_s: 0.0}
evaluate:
  average: polynomial
  samples: 100
  share: null
  start: 10
  growth: 1.03
stop:
  metric: average_loss
  target: 1.82
  seconds: 600
