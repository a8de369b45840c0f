# SlowMo: model averaging with a slow momentum at the server
# @title SlowMo
name: slowmo
window: 10  # as averaging; the reference code uses 48
momentum: 0.5  # of the server; 0 to 0.6, larger with more workers
learning_rate: 1.0  # factor of the mean update, as in the reference code
tune:
  window: tag(log,interval(1,50))
  momentum: interval(0,0.95)
  local: sgd
  min_rounds: 20
  includes:
    averaging: optimizer.learning_rate=1 optimizer.momentum=0
  unsearched:
    learning_rate: the usual value; more ranges would thin out the trials
