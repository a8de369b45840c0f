# @package _global_
# how biased is asynchronous training towards fast workers? heterogeneous speeds, non-IID digits
# About 20 s per run, 8 runs per seed.
#   distopt run -m experiment=unequal seed=0,1,2
defaults:
  - override /optimizer: downpour
  - override /dataset: digits
  - override /model: logistic
  - override /local: sgd
  - override /launcher: sim
  - override /cluster: heterogeneous
workers: 8
epochs: null  # all workers train to the end, however fast
optimizer:
  window: 1
dataset:
  partition: label
model:
  l2: 0.01  # the classes overlap, so that it matters how much each of them counts
local:
  learning_rate: 0.05
cluster:
  step:
    spread: 1.0
evaluate:
  every: 50
stop:
  seconds: 20
hydra:
  sweeper:
    params:
      optimizer: synchronous,downpour,fedasync,ssp,rescaled,iag,ca2fl,ringleader
