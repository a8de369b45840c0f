# @package _global_
# a small language model on the texts of Python's help()
defaults:
  - override /dataset: pydoc
  - override /model: gpt
  - override /local: adamw
  - override /launcher: sim
dataset:
  context: 16
  validation_fraction: 0.05
model:
  width: 32
  layers: 1
  heads: 2
batch_size: 8
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
epochs: null
tokens: 60000
evaluate:
  points: 10
  samples: 100
