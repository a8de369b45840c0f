# FedAdam: local SGD, clients weighted by samples, Adam at the server
# @title FedAdam
defaults:
  - _shared/federated
  - override /local@_global_.local: sgd
name: fedadam
window: 10  # as averaging; clients.epochs takes its place
server:
  learning_rate: 0.01  # ηₛ, the learning rate of the server; the paper tunes it
  b1: 0.9  # momentum of the server
  b2: 0.99  # decay of the second moment
  eps: 1.0e-3  # adaptivity: the size of a weight's movement below which it is no longer scaled up
  initial_accumulator_value: 1.0e-6  # eps squared; Flower has 0
  bias_correction: none  # none, as in the paper; adam, as in Adam; flower, as in Flower's FedAdam
tune:
  window: tag(log,interval(1,50))
  server:
    learning_rate: tag(log,interval(0.001,0.1))
  min_rounds: 30
  unsearched:
    server.b1: as in the paper; fedopt searches it
    server.b2: the usual value; more ranges would thin out the trials
    server.eps: the server's learning rate makes up for it
    server.initial_accumulator_value: only shapes the first updates
