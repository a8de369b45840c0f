# Downpour SGD: asynchronous SGD that adds each worker's accumulated updates
# @title Downpour SGD
# @alias ASGD, async, async SGD, asynchronous, asynchronous SGD, Downpour SGD
name: downpour
window: 5  # the default of dist-keras; only small windows, because the gain grows with the window
server: null  # adds updates; {name: adagrad, learning_rate: 0.01, initial_accumulator_value: 0.0}: DistBelief's Adagrad
fetch: 1  # the server replies to every commit, as in the thesis; f: to every f-th commit
warm_start: 0  # updates that one worker makes alone before the others start; the paper on DistBelief gives no number
tune:
  window: tag(log,interval(1,25))
  unsearched:
    server: chooses another method
    fetch: chooses a variant
    warm_start: chooses a variant
