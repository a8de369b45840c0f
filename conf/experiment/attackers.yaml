# @package _global_
# what do one or three Byzantine workers of ten cost, with the mean and with robust aggregation?
# About 5 s per run on two cores, 21 runs per seed. The second line asks the same with attackers who hide, the others with a
# language model and a CNN, which take minutes per run.
#   distopt run -m experiment=attackers
#   distopt run -m experiment=attackers attack=alie
#   distopt run -m experiment=attackers fold=mean,median model=gpt dataset=pydoc tokens=2000000
#   distopt run -m experiment=attackers fold=mean,median model=cnn dataset=mnist_or_fashion epochs=2
defaults:
  - override /optimizer: synchronous
  - override /dataset: digits
  - override /model: mlp
  - override /launcher: sim
  - override /attack: sign_flip
workers: 10
epochs: 40
local:
  learning_rate: 0.003
attack:
  attackers: 1
evaluate:
  points: 8
hydra:
  sweeper:
    params:
      fold: mean,median,trimmed_mean,krum,multi_krum,geometric_median,centered_clipping
      attack.attackers: 0,1,3
