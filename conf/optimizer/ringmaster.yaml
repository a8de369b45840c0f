# Ringmaster ASGD: Downpour that drops commits whose delay reaches a threshold
# @title Ringmaster ASGD
name: ringmaster
window: 5  # as downpour; the paper uses 1
threshold: null  # R; null: the number of workers; drops nothing in round robin, a quarter with exponential step times
tune:
  window: tag(log,interval(1,25))
  threshold: tag(log,interval(${workers_times:0.25,1},${workers_times:4}))
  at_null:
    threshold: ${workers_times:1}
  includes:
    downpour: optimizer.threshold=1000000
