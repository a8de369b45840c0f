# hierarchical local SGD: frequent averaging within regions, periodic averaging across them
# @title hierarchical local SGD
# @alias hierarchical local SGD
name: hierarchical
window: 10  # as averaging
regions: 2  # of workers with consecutive ranks, each with a server
period: 5  # K, windows between two averages over all regions; more where links between them are slower
tune:
  window: tag(log,interval(1,50))
  period: tag(log,interval(2,20))
  local: sgd
  includes:
    averaging: optimizer.period=1
  unsearched:
    regions: describes the network
