# @package _global_
# decentralized methods on 32 quadratics with different optima, as in the RelaySGD paper
#   distopt run --config-dir scripts/reproduce/conf experiment=relaysgd optimizer=d2 local.learning_rate=0.390625
# @published
# title: Decentralized methods on quadratics
# source: >-
#   T. Vogels et al., "RelaySum for Decentralized Deep Learning on Heterogeneous Data", 2021: the output of the notebooks
#   of appendix figures 7 and 8 in [epfml/relaysgd](https://github.com/epfml/relaysgd/tree/e1e332b/paper-figures).
# setup: >-
#   32 workers minimize random quadratics of dimension 10 with exact gradients. ζ² measures how much their gradients
#   differ at the optimum. The instance is the notebooks' own.
# tolerance: >-
#   The source has no noise. One step allows for float32 against its float64. For D-PSGD its search accepts a plateau
#   between 1e-6 / 1.1 and 1e-6.
# differences: >-
#   The learning rates of D² and gradient tracking are twice those printed, because the notebooks' search halves a rate
#   before it records it.
# misses: >-
#   The notebooks evaluate only at geometrically spaced steps, here 635 and 641. Our 638
#   lies between the two, so they would report it as 641.
# seconds: 8
# metric: gap
# cells:
#   - name: gradient tracking, ring, ζ² = 0.1
#     overrides: [optimizer=gradient_tracking, local.learning_rate=0.038661956787109375]
#     results: [{name: steps to 1e-6, first_below: 1.0e-6, value: 301, tolerance: 1}]
#   - name: gradient tracking, star, ζ² = 0.1
#     overrides: [optimizer=gradient_tracking, topology=star, local.learning_rate=0.03448486328125]
#     results: [{name: steps to 1e-6, first_below: 1.0e-6, value: 295, tolerance: 1}]
#   - name: gradient tracking, ring, ζ² = 10
#     overrides: [optimizer=gradient_tracking, dataset.arguments.heterogeneity=10, local.learning_rate=0.019073486328125, steps=800]
#     results: [{name: steps to 1e-6, first_below: 1.0e-6, value: 641, tolerance: 1}]
#   - name: D², ring, ζ² = 0.1
#     overrides: [optimizer=d2, local.learning_rate=0.390625, steps=100]
#     results: [{name: steps to 1e-6, first_below: 1.0e-6, value: 34, tolerance: 1}]
#   - name: D², star, ζ² = 0.1
#     overrides: [optimizer=d2, topology=star, local.learning_rate=0.15625, steps=100]
#     results: [{name: steps to 1e-6, first_below: 1.0e-6, value: 65, tolerance: 1}]
#   - name: D², ring, ζ² = 10
#     overrides: [optimizer=d2, dataset.arguments.heterogeneity=10, local.learning_rate=0.3125, steps=100]
#     results: [{name: steps to 1e-6, first_below: 1.0e-6, value: 54, tolerance: 1}]
#   - name: D-PSGD, ring, ζ² = 0.1
#     overrides: [optimizer=dpsgd, local.learning_rate=0.0103759765625, steps=1469, evaluate.every=113]
#     results: [{name: suboptimality at step 1469, at: 1469, value: 9.545e-7, tolerance: 4.55e-8}]
defaults:
  - override /topology: ring
  - override /local: sgd
  - override /optimizer: gradient_tracking
  - override /model: product
  - override /dataset: object
  - override /launcher: sim
workers: 32
budget: per_worker  # as published
cluster:
  step:
    seconds: 0.01
  network:
    collective: server
clients:
  weighting: equal
batch_size: 1
epochs: null
steps: 400
dataset:
  factory: ./scripts/reproduce/conf/quadratics.py:make_data
  arguments: {heterogeneity: 0.1}
  kind: arrays
  partition: contiguous
local:
  learning_rate: 0.038661956787109375
evaluate:
  every: 1
  replicas: false
  minimize: [gap]
