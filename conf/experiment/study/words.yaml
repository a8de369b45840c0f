# @package _global_
# a convex problem with a known optimum: logistic regression on sparse bag-of-words features
defaults:
  - override /dataset: zipf
  - override /model: logistic
  - override /launcher: sim
model:
  l2: 0.001
  optimum: true
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
epochs: 8
evaluate:
  points: 12
  samples: 1000
