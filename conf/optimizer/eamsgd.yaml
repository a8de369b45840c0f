# EAMSGD: elastic averaging with Nesterov momentum in the workers, asynchronous or behind a barrier
# @title EAMSGD
name: eamsgd
window: 10  # as easgd and aeasgd
rho: 5.0  # the thesis's elasticity
elastic_learning_rate: 0.01  # alpha = 0.05, as in the thesis's grid
momentum: 0.9  # the paper uses 0.99 in much longer runs
synchronous: false  # true: exchange behind a barrier, as easgd
tune:
  window: tag(log,interval(1,50))
  elastic_learning_rate: tag(log,interval(0.001,0.1))
  momentum: interval(0,0.99)
  includes:
    aeasgd: optimizer.momentum=0
  unsearched:
    rho: only its product with elastic_learning_rate matters
