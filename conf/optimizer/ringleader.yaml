# Ringleader ASGD: asynchronous steps with gradients of all workers, none older than 2n - 2 moves
# @title Ringleader ASGD
name: ringleader
window: 1  # as synchronous and the paper
forget_after: null  # updates without a commit after which a worker is not waited for; null: never
tune:
  window: tag(log,interval(1,5))
  unsearched:
    forget_after: matters only if workers fail
