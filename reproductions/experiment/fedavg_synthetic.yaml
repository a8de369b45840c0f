# @package _global_
# FedAvg on Synthetic(0.5, 0.5), the baseline of the pFedMe paper
#   distopt run --config-dir reproductions experiment=fedavg_synthetic
# @published
# title: FedAvg on synthetic clients
# source: >-
#   C. T. Dinh et al., "Personalized Federated Learning with Moreau Envelopes", 2020: the generator, and the README's
#   commands with tuned learning rates, in [CharlieDinh/pFedMe](https://github.com/CharlieDinh/pFedMe/tree/caf24b1).
# setup: >-
#   100 clients, each with its own distribution of 60 features and its own classifier, and a tenth of its samples held
#   out; 10 clients in a round; 20 steps on batches of 20; 600 rounds.
# tolerance: >-
#   None, and no verdict: the repository has no results for these data, and the paper's table was not available to read.
# seconds: 20
# seeds: [0, 1, 2]
# metric: accuracy
# cells:
#   - name: FedAvg, logistic regression
#     results: [{name: best test accuracy, highest: true}]
#   - name: FedAvg, 20 hidden units
#     overrides: ["model.sizes=[60,20,10]", local.learning_rate=0.03]
#     results: [{name: best test accuracy, highest: true}]
defaults:
  - override /optimizer: fedavg
  - override /model: torch_mlp
  - override /dataset: object
  - override /launcher: sim
workers: 100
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
  factory: ./reproductions/synthetic.py:make_data
  key: client
  partition: key
evaluate:
  every: 1
  samples: 100
  share: null
  clients: false
stop:
  updates: 600
