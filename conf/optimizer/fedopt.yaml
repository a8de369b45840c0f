# FedOpt, adaptive federated optimization: FedAdam, FedYogi or FedAdagrad, by optimizer.server.name
# @title FedOpt
defaults:
  - _shared/federated
  - override /local@_global_.local: sgd
name: fedopt
window: 10  # as averaging
server:
  name: adam  # adam, yogi or adagrad
  learning_rate: 0.01  # as fedadam; the paper tunes it
  b1: 0.9  # Flower's FedAdagrad has 0
  b2: 0.99  # adagrad does not use it
  eps: 1.0e-3  # adaptivity: the size of a weight's movement below which it is no longer scaled up
  initial_accumulator_value: 1.0e-6  # eps squared, so that first steps are no larger than later steps; Flower has 0
  bias_correction: none  # of adam: none, as in the paper; adam, as in Adam; flower, as in Flower's FedAdam
tune:
  window: tag(log,interval(1,50))
  server:
    learning_rate: tag(log,interval(0.001,0.1))
    b1: interval(0,0.95)
  local: adam
  min_rounds: 30
  includes:
    averaging: optimizer.server.b1=0 optimizer.server.eps=1e8 optimizer.server.learning_rate=1e8
  unsearched:
    server.b2: the usual value; more ranges would thin out the trials
    server.eps: the server's learning rate makes up for it
    server.initial_accumulator_value: only shapes the first updates
