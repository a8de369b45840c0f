# @package _global_
# how much compression can a CNN tolerate? 4 workers on a slow link, at equal samples
# About 20 s per run on two cores, 7 runs per seed. The second line compresses gradients, to which ef21 is made; the third
# is for a language model, and takes minutes per run.
#   distopt run -m experiment=thin seed=0,1,2
#   distopt run -m experiment=thin seed=0,1,2 optimizer=synchronous '~optimizer.learning_rate' '~optimizer.momentum' compression=none,topk,ef21,ef21_sgdm
#   distopt run -m experiment=thin seed=0,1,2 model=gpt dataset=pydoc local=adamw tokens=1000000
defaults:
  - override /optimizer: diloco
  - override /compression: sparse_loco
  - override /dataset: mnist_or_fashion
  - override /model: cnn
  - override /launcher: sim
  - override /cluster: wan
workers: 4
epochs: 2
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
optimizer:  # model averaging by updates, which needs no momentum
  window: 20
  learning_rate: 1.0
  momentum: 0.0
evaluate:
  points: 20
hydra:
  sweeper:
    params:
      compression: none,int8,topk,randomk,sparse_loco,ef21,both
