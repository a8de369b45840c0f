# rescaled asynchronous SGD: commits weigh inversely to how often their worker commits
# @title rescaled ASGD
name: rescaled
window: 5  # as downpour
limit: 10  # largest weight, reached where a worker commits ten times less often than the mean one; null: none
tune:
  window: tag(log,interval(1,25))
  unsearched:
    limit: only bounds the weight of a very slow worker
