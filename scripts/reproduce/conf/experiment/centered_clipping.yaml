# @package _global_
# centered clipping of worker momentum against five attackers, as in Karimireddy et al. 2022
#   distopt run --config-dir scripts/reproduce/conf experiment=centered_clipping
# @published
# title: Centered clipping under attack
# source: >-
#   S. P. Karimireddy et al., "Byzantine-Robust Learning on Heterogeneous Datasets via Bucketing", 2022: the logs
#   `cp_IPM_0.9_s0_seed*` in [epfml/byzantine-robust-noniid-optimizer](https://github.com/epfml/byzantine-robust-noniid-optimizer/tree/0e27349/outputs/exp3/all).
# setup: >-
#   A CNN on normalized MNIST, sorted by label over 20 honest workers; 5 more attack by inner product manipulation.
#   Batches of 32, learning rate 0.01, worker momentum 0.9, three rounds of clipping at the radius 100.
# tolerance: >-
#   The source's three seeds have 85.98, 86.73 and 83.53 %. The tolerance is two standard errors of the difference
#   between two means of three such runs.
# differences: This is the first of the source's 20 evaluations; it trains for 600 steps.
# seconds: 190
# seeds: [0, 1, 2]
# metric: accuracy
# cells:
#   - name: centered clipping
#     results: [{name: test accuracy at step 30, at: 30, value: 0.8541, tolerance: 0.027}]
defaults:
  - override /local: momentum
  - override /optimizer: averaging
  - override /fold: centered_clipping
  - override /attack: ipm
  - override /model: torch_cnn
  - override /dataset: mnist
  - override /launcher: sim
workers: 25
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
clients:
  weighting: equal
batch_size: 32
epochs: null
steps: 30
optimizer:
  window: 1
local:
  learning_rate: 0.01
  momentum: 0.9
fold:
  radius: 1.0  # 100 times the learning rate: workers send steps, and the source's send momenta
  rounds: 3
attack:
  attackers: 5
  scale: 0.1
dataset:
  normalize: [0.1307, 0.3081]
  partition: label
evaluate:
  every: 30
  samples: 100
  share: null
