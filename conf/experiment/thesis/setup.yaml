# @package _global_
# the common setting of the thesis/* experiments, as dist-keras ran them: 20 workers, Adam, batch 128, 40 epochs
# About 10 minutes on two cores; with model.hidden=[64,64] half a minute. The thesis used MNIST.
defaults:
  - override /local: keras_adam
  - override /model: mlp_keras
  - override /dataset: mnist_or_fashion
  - override /launcher: sim
  - override /cluster: thesis
workers: 20
budget: per_worker  # as published
clients:
  weighting: equal
batch_size: 128
epochs: 40
dataset:
  partition: shared  # dist-keras concatenated one copy of the data per epoch, and only then partitioned them
cluster:
  start_s: 0.0  # without Spark's start, which would shift every curve and press ratios of areas towards 1
  network:
    collective: server
