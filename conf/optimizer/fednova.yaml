# FedNova: normalized averaging of different numbers of local steps
# @title FedNova
defaults:
  - _shared/federated
  - _shared/fresh_momentum
  - override /local@_global_.local: sgd
name: fednova
window: 10  # as averaging
momentum: ${oc.select:local.momentum,0.0}  # that of the inner optimizer, which then gets local.on_pull=reset; 0: plain SGD
dynamic: true  # slower workers take shorter windows, so that nobody waits; false: equal windows, which is averaging
tune:
  window: tag(log,interval(1,50))
  local: adam
  includes:
    averaging: optimizer.dynamic=false
  unsearched:
    momentum: must equal that of the inner optimizer
