# sequential SGD on one worker: the baseline
# @title sequential SGD
name: sequential
window: 10  # how often the center is updated; with local.on_pull=keep the parameters at a step do not depend on it
tune:
  unsearched:
    window: only sets how often it can be evaluated
