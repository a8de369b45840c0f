# CA2FL, cache-aided asynchronous federated learning: buffered updates, corrected by each worker's last one
# @title CA2FL
defaults:
  - override /local@_global_.local: sgd
name: ca2fl
window: 10  # as fedbuff
buffer: 4  # K, as fedbuff
learning_rate: 1.0  # of the server; 1 adds the corrected mean unchanged
tune:
  window: tag(log,interval(1,50))
  buffer: tag(log,interval(1,16))
  local: adam
  unsearched:
    learning_rate: the local learning rate makes up for it
