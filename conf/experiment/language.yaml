# @package _global_
# which optimizer trains a language model best on equally many tokens? 4 workers on the texts of Python's help()
# About two minutes per run on two cores, in simulation.
#   distopt run -m experiment=language seed=0,1,2
defaults:
  - override /dataset: pydoc
  - override /model: gpt
  - override /local: adamw
  - override /schedule: cosine
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 4
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
tokens: 2000000
local:
  learning_rate: 0.003
hydra:
  sweeper:
    params:
      optimizer: synchronous,averaging,diloco,adag
