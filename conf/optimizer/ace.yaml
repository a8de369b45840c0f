# ACE, all-client engagement: the center moves by the mean of the last updates of all workers
# @title ACE
name: ace
window: 5  # as downpour
learning_rate: 1.0  # of the server; 1 moves as far as downpour
forget_after: null  # updates without a commit after which a worker's update counts no more (ACED); null: never
tune:
  window: tag(log,interval(1,25))
  learning_rate: tag(log,interval(0.1,1))
  includes:
    iag:
      set: optimizer.window=1 optimizer.learning_rate=1
      when: optimizer.window=1 local=sgd
  unsearched:
    forget_after: matters only if workers fail
