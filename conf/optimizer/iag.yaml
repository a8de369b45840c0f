# IAG, incremental aggregated gradient: steps with the mean of the last gradients of all workers
# @title IAG
name: iag
window: 1  # as synchronous
forget_after: null  # updates without a commit after which a worker's gradient counts no more; null: never
tune:
  window: tag(log,interval(1,5))
  unsearched:
    forget_after: matters only if workers fail
