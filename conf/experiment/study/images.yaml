# @package _global_
# a ResNet with batch normalisation on small images
defaults:
  - override /dataset: digits
  - override /model: resnet
  - override /launcher: sim
model:
  blocks: [1]
  width: 8
  norm: batch
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
epochs: 6
evaluate:
  points: 10
  samples: 300
