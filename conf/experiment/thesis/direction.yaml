# @package _global_
# figure 3.4 (D20): where does one commit of AGN point, and how long is it, as the window grows?
# A second per run, 4 runs.
#   distopt run -m experiment=thesis/direction
defaults:
  - override /optimizer: agn
  - override /local: sgd
  - override /model: booth
  - override /dataset: none
  - override /launcher: sim
  - override /cluster: homogeneous
workers: 1
epochs: 40  # without effect, but part of the published runs' fingerprints
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
clients:
  weighting: equal
optimizer:
  window: 1
local:
  learning_rate: 0.01
stop:
  updates: 1  # one commit
evaluate:
  every: 1
hydra:
  sweeper:
    params:
      optimizer.window: 1,10,100,1000
