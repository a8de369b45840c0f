# @package _global_
# does DiLoCo gain from other inner optimizers? a language model, 4 workers, at equal tokens
# About a minute per run on two cores, 3 runs per seed. `local=muon` is MuLoCo. The second line is for a CNN.
#   distopt run -m experiment=muloco seed=0,1,2
#   distopt run -m experiment=muloco model=cnn dataset=mnist_or_fashion tokens=null epochs=1 seed=0,1,2
defaults:
  - override /optimizer: diloco
  - override /dataset: pydoc
  - override /model: gpt
  - override /local: muon
  - override /launcher: sim
  - override /cluster: wan
workers: 4
batch_size: 16
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
tokens: 1000000
optimizer:
  window: 30
  learning_rate: 0.7
  momentum: 0.6
evaluate:
  points: 20
  average: ema  # of the center, evaluated beside it
  decay: 0.99
hydra:
  sweeper:
    params:
      local: muon,adamw,lion
