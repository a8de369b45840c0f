# @package _global_
# Streaming DiLoCo: is a fragment at a time, blended in late, as good as everything at once? at equal tokens
# About two minutes per run on two cores, 2 runs per seed. The second line adds DiLoCo, the others are for a CNN.
#   distopt run -m experiment=streaming seed=0,1,2
#   distopt run -m experiment=fragments fragments.blend=0 seed=0,1,2
#   distopt run -m experiment=streaming model=cnn dataset=mnist_or_fashion tokens=null epochs=2 seed=0,1,2
#   distopt run -m experiment=fragments fragments.blend=0 model=cnn dataset=mnist_or_fashion tokens=null epochs=2 seed=0,1,2
defaults:
  - fragments
  - _self_
optimizer:
  window: 5  # a fourth of DiLoCo's, so that as much is sent
fragments:
  count: 4
  pattern: strided  # as the paper deals out layers
  overlap: 4
  blend: 0.5
hydra:
  sweeper:
    params:
      fragments.overlap: 4
      fragments.blend: 0,0.5  # the paper takes 0.5
