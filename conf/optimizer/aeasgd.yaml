# AEASGD: asynchronous elastic averaging SGD
# @title AEASGD
name: aeasgd
window: 10  # the thesis uses 10 to 40
rho: 5.0  # the thesis's elasticity
elastic_learning_rate: 0.01  # alpha = 0.05, as in the thesis's grid
atomic: true  # one message and its reply; false: pull, then commit, as thesis and dist-keras, where workers may race
equilibrium: none  # thesis: ends a window after one step where gradients are below 1; relative: scale-free
tolerance: 0.1  # of the relative test, because forces seldom balance exactly
tune:
  window: tag(log,interval(1,50))
  elastic_learning_rate: tag(log,interval(0.001,0.1))
  local: sgd
  unsearched:
    rho: only its product with elastic_learning_rate matters
    tolerance: only equilibrium=relative reads it
