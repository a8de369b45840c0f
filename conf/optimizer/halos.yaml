# HALoS, hierarchical asynchronous local SGD: momentum at regional and global servers
# @title HALoS
name: halos
window: 10  # as async_diloco; 8 in the authors' example
regions: 2  # of workers with consecutive ranks, each with a server; 4 in the authors' example
period: 32  # K, commits of workers after a merge until their region's server commits; this and the rest as in the example
merge: 0.25  # α, the share of the global center that a region adopts
learning_rate: 3.2  # 0.2 times refresh, as each commit is divided by it
momentum: 0.9
refresh: 16  # N, commits that refresh a region's momentum
global_learning_rate: 0.3  # 0.15 times global_refresh
global_momentum: 0.5
global_refresh: 2
tune:
  window: tag(log,interval(1,50))
  period: tag(log,interval(4,128))
  merge: interval(0.05,1)
  learning_rate: tag(log,interval(0.6,16))
  min_rounds: 100
  includes:
    downpour: optimizer.regions=1 optimizer.period=1 optimizer.merge=1 optimizer.learning_rate=1 optimizer.momentum=0 optimizer.refresh=1 optimizer.global_learning_rate=1 optimizer.global_momentum=0 optimizer.global_refresh=1
  unsearched:
    regions: describes the network
    momentum: the usual value; more ranges would thin out the trials
    refresh: the usual value; more ranges would thin out the trials
    global_learning_rate: the usual value; more ranges would thin out the trials
    global_momentum: the usual value; more ranges would thin out the trials
    global_refresh: the usual value; more ranges would thin out the trials
