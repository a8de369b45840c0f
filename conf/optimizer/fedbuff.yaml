# FedBuff: buffered asynchronous aggregation of every K commits
# @title FedBuff
defaults:
  - override /local@_global_.local: sgd
name: fedbuff
window: 10  # as averaging
buffer: 4  # K; 10 is common with many more clients
learning_rate: 1.0  # of the server; 1 adds the mean unchanged
exponent: 0.5  # weight 1/sqrt(1 + delay), the usual choice
tune:
  window: tag(log,interval(1,50))
  buffer: tag(log,interval(1,16))
  learning_rate: tag(log,interval(0.01,4))
  local: adam
  min_rounds: 20
  includes:
    agn: optimizer.buffer=1 optimizer.exponent=0 optimizer.learning_rate=${inverse:optimizer.window}
    downpour: optimizer.buffer=1 optimizer.exponent=0 optimizer.learning_rate=1
  unsearched:
    exponent: the usual value; more ranges would thin out the trials
