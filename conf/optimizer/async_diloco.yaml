# asynchronous DiLoCo: commits applied at once, Nesterov momentum refreshed by the mean of every N commits
# @title asynchronous DiLoCo
name: async_diloco
window: 10  # as averaging; language models take tens to hundreds of steps
learning_rate: 0.25  # a third of DiLoCo's, because 0.7 oscillates with stale updates and this momentum
momentum: 0.9  # the paper's and DiLoCo's
period: null  # N; null: the number of workers, so that it averages over as many commits as the barrier of DiLoCo
spread: 0.0  # the paper's default: the whole step of the momentum at every N-th commit
dynamic: false  # as the other optimizers, to compare; true: slower workers take shorter windows
tune:
  window: tag(log,interval(1,50))
  learning_rate: tag(log,interval(0.05,1))
  momentum: interval(0,0.95)
  min_rounds: 30
  at_null:
    period: ${workers_times:1}
  includes:
    downpour: optimizer.period=1 optimizer.momentum=0 optimizer.learning_rate=1
  unsearched:
    period: follows the number of workers
    spread: the usual value; more ranges would thin out the trials
