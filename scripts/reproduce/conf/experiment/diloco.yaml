# @package _global_
# DiLoCo with outer SGD on a mixture of Gaussians, as in the notebook of Liu et al. 2024
#   distopt run --config-dir scripts/reproduce/conf experiment=diloco
# @published
# title: DiLoCo on a mixture of Gaussians
# source: >-
#   B. Liu et al., "Asynchronous Local-SGD Training for Language Modeling", 2024: the output under "Sanity Check" of the
#   notebook in [google-deepmind/asyncdiloco](https://github.com/google-deepmind/asyncdiloco/tree/e783a30).
# setup: >-
#   A 512-65000-4 network on the notebook's samples; 4 workers; 20 steps on batches of 32; AdamW at 2e-4 with cosine
#   decay, reset in every round; outer SGD at 0.5 without momentum.
# tolerance: The source has one seed. The tolerance is the range of its last three evaluations.
# differences: None, but the notebook's cell has no outer momentum, so this row does not test that part of DiLoCo.
# seconds: 160
# seeds: [42, 43, 44]
# metric: loss
# cells:
#   - name: DiLoCo
#     results: [{name: "loss after 5 rounds (no outer momentum)", at: 5, value: 1.2988, tolerance: 0.009}]
defaults:
  - override /local: adamw
  - override /optimizer: diloco
  - override /schedule: restarted
  - override /model: torch_mlp
  - override /dataset: object
  - override /launcher: sim
seed: 42
workers: 4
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
steps: 100
optimizer:
  window: 20
  learning_rate: 0.5
  momentum: 0.0
local:
  learning_rate: 2.0e-4
  weight_decay: 0.001
  on_pull: reset
model:
  sizes: [512, 65000, 4]
dataset:
  factory: ./scripts/reproduce/conf/mixture.py:make_data
evaluate:
  every: 5
  samples: 100
  share: null
