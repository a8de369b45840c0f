# @package _global_
# FedAvg on Synthetic(0.5, 0.5), the baseline of the pFedMe paper
#   distopt run --config-dir scripts/reproduce/conf experiment=fedavg_synthetic
# The generator and the learning rate are those of github.com/CharlieDinh/pFedMe at caf24b1 (C. T. Dinh et al.,
# "Personalized Federated Learning with Moreau Envelopes", 2020), which has no results for these data.
defaults:
  - override /optimizer: fedavg
  - override /model: torch_mlp
  - override /dataset: object
  - override /launcher: sim
workers: 100
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
batch_size: 20
epochs: null
clients:
  share: 0.1
optimizer:
  window: 20
local:
  learning_rate: 0.02
model:
  sizes: [60, 10]
dataset:
  factory: ./scripts/reproduce/conf/synthetic.py:make_data
  key: client
  partition: key
evaluate:
  every: 1
  samples: 100
  share: null
  clients: false
stop:
  updates: 600
