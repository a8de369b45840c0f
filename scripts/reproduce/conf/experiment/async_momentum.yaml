# @package _global_
# asynchronous local SGD with outer momentum on unequal workers, as in the notebook of Liu et al. 2024
#   distopt run --config-dir scripts/reproduce/conf experiment=async_momentum
# @published
# title: Asynchronous local SGD with outer momentum
# source: >-
#   The same notebook: the output under "Interactive Experiment" in
#   [google-deepmind/asyncdiloco](https://github.com/google-deepmind/asyncdiloco/tree/e783a30).
# setup: >-
#   The network and data of the previous experiment, with weight decay 0.01. The four workers take 0.58, 0.75, 1.51 and
#   3.33 s for a step. The server applies each commit at once, with momentum 0.9 and the learning rate 0.07 / 2.
# tolerance: >-
#   The source has one seed. The tolerance is the largest rise of its loss from one evaluation to the next.
# differences: >-
#   The notebook names its outer optimizer `nesterov`, but this cell builds it with heavy-ball momentum, which is
#   `slowmo` with a quorum of one. There, a worker waits up to 0.5 s for other commits before it pulls, and takes the
#   least visited of the IID shards. This is the first of its ten evaluations, as all would take most of an hour for each seed.
#   The row therefore says little: our seeds have a standard deviation of 0.014, against a tolerance of 0.013.
# seconds: 300
# seeds: [42, 43, 44]
# metric: loss
# cells:
#   - name: outer momentum, no barrier
#     results: [{name: "loss after 800 local steps (weak evidence)", at: 40, value: 1.3053, tolerance: 0.013}]
defaults:
  - override /local: adamw
  - override /optimizer: slowmo
  - override /schedule: cosine
  - override /model: torch_mlp
  - override /dataset: object
  - override /launcher: sim
seed: 42
workers: 4
budget: per_worker  # as published
clients:
  weighting: equal
batch_size: 32
epochs: null
steps: 2000  # the schedule spans all 8,000 steps of the source
quorum:
  size: 1
optimizer:
  window: 20
  learning_rate: 0.035
  momentum: 0.9
local:
  learning_rate: 2.0e-4
  weight_decay: 0.01
  on_pull: reset
schedule:
  clock: samples
  warmup: 0.0
  final: 0.005
model:
  sizes: [512, 65000, 4]
dataset:
  factory: ./scripts/reproduce/conf/mixture.py:make_data
cluster:
  step:
    seconds: 0.01
    law: trace
    trace: ./scripts/reproduce/conf/step_times.csv.gz  # 2,000 equal steps of each worker
  network:
    collective: server
evaluate:
  every: 40
  samples: 100
  share: null
stop:
  updates: 40
