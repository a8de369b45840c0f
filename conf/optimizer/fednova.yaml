# FedNova: normalized averaging of different numbers of local steps
# @title FedNova
name: fednova
window: 10  # as averaging
momentum: 0.0  # of the inner optimizer, with local.on_pull=reset; 0: plain SGD
dynamic: true  # slower workers take shorter windows, so that nobody waits; false: equal windows, which is averaging
tune:
  window: tag(log,interval(1,50))
  local: sgd
  includes:
    averaging: optimizer.dynamic=false
  unsearched:
    momentum: must equal that of the inner optimizer
