# FedProx: federated averaging with a proximal term against client drift
# @title FedProx
defaults:
  - _shared/federated
  - override /local@_global_.local: sgd
name: fedprox
window: 10  # as averaging
proximal: 0.1  # strength; the paper tunes it over 0.001 to 1
tune:
  window: tag(log,interval(1,50))
  proximal: tag(log,interval(0.001,1))
  local: adam
  includes:
    averaging: optimizer.proximal=0
