# @package _global_
# FedAvg with 1/t decay on non-IID MNIST, as in Li et al. 2020
#   distopt run --config-dir scripts/reproduce/conf experiment=fedavg_decay
# @published
# title: FedAvg with a decaying learning rate
# source: >-
#   X. Li et al., "On the Convergence of FedAvg on Non-IID Data", 2020: the run stored as `metrics.json` in
#   [lx10077/fedavgpy](https://github.com/lx10077/fedavgpy/tree/4001608/result).
# setup: >-
#   Logistic regression on MNIST; 100 clients with two digits, 10 in a round; 50 steps on batches of 64; weight decay
#   0.001. The learning rate is 0.1 in the first two rounds, and then 0.1 / 2, 0.1 / 3 and so on.
# tolerance: The source has one run. Each tolerance is the range of its test loss over the eleven nearest rounds.
# differences: >-
#   The source keeps 5,420 images of each digit, gives every client two different digits, and draws clients with
#   replacement. Here all images are used, about a tenth of the clients have one digit, and a round has ten different
#   clients.
# seconds: 40
# seeds: [0, 1, 2]
# metric: loss
# cells:
#   - name: FedAvg
#     results:
#       - {name: test loss at round 50, at: 50, value: 0.6181, tolerance: 0.031}
#       - {name: test loss at round 100, at: 100, value: 0.5500, tolerance: 0.011}
#       - {name: test loss at round 200, at: 200, value: 0.5035, tolerance: 0.003}
defaults:
  - override /optimizer: fedavg
  - override /schedule: inverse_time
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
batch_size: 64
epochs: null
steps: 1000  # of a client on average: 200 rounds
clients:
  share: 0.1
optimizer:
  window: 50
local:
  learning_rate: 0.1
  weight_decay: 0.001
  coupled_decay: true
schedule:
  hold: ${optimizer.window}
  period: ${optimizer.window}
  staircase: true
dataset:
  partition: pathological
evaluate:
  every: 10
  samples: 100
