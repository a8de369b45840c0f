# @package _global_
# does hierarchical training pay when links between regions are slow? a language model, at equal tokens
# About two minutes per run on two cores, 4 runs per seed. The second line is for a CNN.
#   distopt run -m experiment=regions seed=0,1,2
#   distopt run -m experiment=regions model=cnn dataset=mnist_or_fashion tokens=null epochs=2 seed=0,1,2
defaults:
  - override /optimizer: hierarchical
  - override /dataset: pydoc
  - override /model: gpt
  - override /local: adamw
  - override /launcher: sim
  - override /cluster: regions
workers: 4
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
tokens: 2000000
optimizer:
  window: 5
local:
  learning_rate: 0.003
evaluate:
  points: 20
hydra:
  sweeper:
    params:
      optimizer: averaging,hierarchical,halos,diloco
