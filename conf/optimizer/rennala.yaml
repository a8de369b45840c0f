# Rennala SGD: the mean of the first S windows from the present center; stale commits are dropped
# @title Rennala SGD
name: rennala
window: 5  # as downpour; the paper uses 1
batch: null  # S; null: the number of workers, with which even equally fast workers lose almost half of their windows
tune:
  window: tag(log,interval(1,25))
  batch: tag(log,interval(${workers_times:0.25,1},${workers_times:4}))
  at_null:
    batch: ${workers_times:1}
