# @package _global_
# rounds of FedAvg to 97 % on MNIST, as in an independent replication of McMahan et al. 2017
#   distopt run --config-dir scripts/reproduce/conf experiment=fedavg_rounds
# @published
# title: Rounds of FedAvg on MNIST
# source: >-
#   A. Bie, "Federated averaging", 2024, a replication of McMahan et al. 2017: table 2 of `fed_avg.pdf` in
#   [alexbie98/fedavg](https://github.com/alexbie98/fedavg/tree/4b6c7e9).
# setup: >-
#   A 784-200-200-10 network on normalized MNIST; 100 IID clients, 10 in a round; one local epoch on batches of 10, at
#   the learning rate 0.05.
# tolerance: >-
#   The source has one run for each cell. The tolerance is the difference between its two IID cells, which have 10 and
#   50 clients in a round.
# seconds: 30
# seeds: [0, 1, 2]
# metric: accuracy
# cells:
#   - name: FedAvg, IID
#     results: [{name: rounds to 97 %, first_above: 0.97, value: 46, tolerance: 4}]
defaults:
  - override /optimizer: fedavg
  - override /model: torch_mlp
  - override /dataset: mnist
  - override /launcher: sim
workers: 100
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
batch_size: 10
epochs: null
clients:
  share: 0.1
  epochs: 1
local:
  learning_rate: 0.05
model:
  sizes: [784, 200, 200, 10]
dataset:
  normalize: [0.1307, 0.3081]
evaluate:
  every: 1
  samples: 100
  share: null
stop:
  accuracy: 0.97
  updates: 300
