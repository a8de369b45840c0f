# SCAFFOLD, stochastic controlled averaging: control variates against client drift on non-IID data
# @title SCAFFOLD
defaults:
  - _shared/federated
  - override /local@_global_.local: sgd
name: scaffold
window: 10  # as averaging
learning_rate: 1.0  # of the server; 1 averages
tune:
  window: tag(log,interval(1,50))
  learning_rate: tag(log,interval(0.1,1))
  local: adam
