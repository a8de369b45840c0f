# @package _global_
# how much PowerSGD compresses ResNet-18; the shapes decide it, so nothing needs to be trained or downloaded
#   distopt predict --config-dir scripts/reproduce/conf experiment=powersgd compression.rank=2
# @published
# title: Compression of ResNet-18 by PowerSGD
# source: >-
#   T. Vogels et al., "PowerSGD", 2019: the ratios to which `ef_compressors.py` and `top_k_tuning.py` in
#   [epfml/powersgd](https://github.com/epfml/powersgd/tree/f07be92/paper-code/schedule/neurips19) set top-k, so that it
#   sends as much as PowerSGD.
# setup: PyTorch's ResNet-18 for CIFAR-10, with 11,173,962 parameters.
# tolerance: The ratios are whole numbers, so the tolerance is 1.
# differences: >-
#   The scripts put 136 and 32 beside the ranks 2 and 7. They do not name the ranks of 244 and 72, which are inferred.
#   The values were not compared with the paper's table. This checks the size of a commit, and not the training.
# misses: >-
#   The authors' own rule, r (a + b) numbers for a matrix of a × b, also gives 42 at rank 7. The ratio 32 is that of
#   sign compression, which is in the same list.
# seconds: 18
# metric: compression
# cells:
#   - {name: rank 1, overrides: [compression.rank=1], results: [{name: compression ratio, at: 0, value: 244, tolerance: 1}]}
#   - {name: rank 2, overrides: [compression.rank=2], results: [{name: compression ratio, at: 0, value: 136, tolerance: 1}]}
#   - {name: rank 4, overrides: [compression.rank=4], results: [{name: compression ratio, at: 0, value: 72, tolerance: 1}]}
#   - {name: rank 7, overrides: [compression.rank=7], results: [{name: compression ratio, at: 0, value: 32, tolerance: 1}]}
defaults:
  - override /local: sgd
  - override /optimizer: synchronous
  - override /compression: powersgd
  - override /model: torch_resnet18
  - override /dataset: cifar10
  - override /launcher: sim
workers: 16
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
clients:
  weighting: equal
batch_size: 128
epochs: 1
