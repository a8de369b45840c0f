# @package _global_
# what does synchronous training reach in experiment=finetune, whose settings the other parts take from here?
# About 100 s per run on one core.
#   distopt run -m experiment=finetune/synchronous seed=0,1,2
defaults:
  - override /model: hf
  - override /dataset: pydoc
  - override /optimizer: synchronous
  - override /launcher: sim
  - override /cluster: wan
model:
  id: EleutherAI/pythia-14m
cluster:
  step:
    seconds: 0.2  # about that of one CPU core
  network: {collective: server}  # as in the published results
workers: 4
batch_size: 2
steps: 100
held_out: test  # the learning rates were chosen with held_out=validation
local:
  learning_rate: 0.00003
