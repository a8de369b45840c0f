# GEM, gradient energy matching: workers rescale their commits to match the energy of momentum SGD
# @title GEM
name: gem
window: 1  # as in the paper, which tried no other
kappa: 1.0  # the authors' default, matches momentum SGD; up to 3 is faster in the paper, 4 diverges
momentum: 0.9  # the authors' default
eps: 1.0e-12  # the authors' code
most: 5.0  # the authors' code clamps to [0, 5] for numerical stability; null: no clamp, as printed in the paper
ahead: true  # as in the authors' code; false: gradients at the pulled center, as printed in the paper
tune:
  window: tag(log,interval(1,5))
  kappa: interval(0.5,3)
  momentum: interval(0,0.99)
  min_rounds: 30
  unsearched:
    eps: only guards against division by 0
    most: only guards against overflow
