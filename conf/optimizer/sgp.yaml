# SGP, stochastic gradient push: push-sum gossip on directed graphs
# @title SGP
# @alias push-sum, stochastic gradient push
defaults:
  - override /topology@_global_.topology: one_peer
name: sgp
window: 1
overlap: 0  # V: workers receive what was sent V rounds ago and need not wait for it; 1 is the usual value for OSGP
tune:
  window: tag(log,interval(1,5))
  local: sgd
  unsearched:
    overlap: chooses a variant
