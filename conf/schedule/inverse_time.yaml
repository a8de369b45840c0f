# 1/t decay: the learning rate over 1 + rate * periods so far, after an optional linear warmup
# @title 1/t decay
name: inverse_time
clock: null  # steps, share, samples or updates; null: steps, or updates where the server takes the steps
length: null  # of the whole schedule, in units of the clock; null: the budget
warmup: 0.0  # in units of the clock from 1 on, below 1 a share of the length
hold: 0.0  # the same: how long the learning rate stays constant after the warmup
period: 0.1  # the same; with the steps of a window, t counts rounds
rate: 1.0  # of the decay; 1 gives 1, 1/2, 1/3, ... after whole periods
staircase: false  # true: the learning rate changes only after whole periods
tune:
  rate: tag(log,interval(0.1,10))
