# linear warmup, then constant
# @title warmup
name: warmup
clock: null  # steps, share, samples or updates; null: steps, or updates where the server takes the steps
length: null  # of the whole schedule, in units of the clock; null: the budget
warmup: 0.05  # in units of the clock from 1 on, below 1 a share of the length
tune:
  warmup: interval(0.01,0.2)
