# @package _global_
# what does overlapping communication with computation cost a language model? DiLoCo on a WAN, at equal tokens
# About two minutes per run on two cores, in simulation.
#   distopt run -m experiment=fragments seed=0,1,2
defaults:
  - override /dataset: pydoc
  - override /model: gpt
  - override /optimizer: diloco
  - override /local: adamw
  - override /schedule: cosine
  - override /launcher: sim
  - override /cluster: wan
workers: 4
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
tokens: 2000000
optimizer:
  window: 20
fragments:
  overlap: 15
local:
  learning_rate: 0.003
hydra:
  sweeper:
    params:
      fragments.overlap: 0,15
      fragments.blend: 0,0.5
