# @package _global_
# how biased is decentralized training on non-IID data, by topology?
# About 10 s per run on two cores, 12 runs per seed. The second line adds the same steps with a server.
#   distopt run -m experiment=neighbours
#   distopt run -m experiment=neighbours topology=none optimizer=synchronous
defaults:
  - override /optimizer: dpsgd
  - override /dataset: digits
  - override /model: logistic
  - override /local: sgd
  - override /launcher: sim
  - override /cluster: ethernet_1g
workers: 16
epochs: null
batch_size: 90  # all that a worker has: what is left is the bias of the method
cluster:  # as in the published results
  step: {seconds: 0.01}
  network: {collective: server}
optimizer:
  window: 1
dataset:
  partition: label
model:
  l2: 0.01
  optimum: true  # evaluations tell how far the mean of the workers is from the minimum
local:
  learning_rate: 0.5
evaluate:
  every: 25
stop:
  updates: 1500
hydra:
  sweeper:
    params:
      optimizer: dpsgd,gossip_pga,exact_diffusion,gradient_tracking
      topology: ring,torus,complete
