# FedAdagrad: local SGD, clients weighted by samples, Adagrad at the server
# @title FedAdagrad
defaults:
  - _shared/federated
  - override /local@_global_.local: sgd
name: fedadagrad
window: 10  # as averaging; clients.epochs takes its place
server:
  learning_rate: 0.1  # ηₛ, the learning rate of the server; the paper tunes it
  b1: 0.0  # momentum of the server; Flower has none either
  eps: 1.0e-3  # adaptivity: the size of a weight's movement below which it is no longer scaled up
  initial_accumulator_value: 1.0e-6  # eps squared; Flower has 0
tune:
  window: tag(log,interval(1,50))
  server:
    learning_rate: tag(log,interval(0.001,1))
  min_rounds: 30
  unsearched:
    server.b1: the method has no momentum
    server.eps: the server's learning rate makes up for it
    server.initial_accumulator_value: only shapes the first updates
