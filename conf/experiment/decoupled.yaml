# @package _global_
# Decoupled DiLoCo, as others describe it: what is gained by not waiting for stragglers? a language model, at equal tokens
# About two minutes per run on two cores, 2 runs per seed. The second line is for a CNN.
#   distopt run -m experiment=decoupled seed=0,1,2
#   distopt run -m experiment=decoupled model=cnn dataset=mnist_or_fashion tokens=null epochs=2 seed=0,1,2
defaults:
  - streaming
  - override /fold: radial_directional
  - _self_
cluster:
  stragglers:
    chance: 0.1  # of the windows take
    factor: 5.0  # times as long
fragments:
  blend: 0.0
quorum:
  size: 2
  grace: 0.02  # two local steps
hydra:
  sweeper:
    params:
      fragments.blend: 0
      quorum.size: 2,4  # of 4 workers
