# optional linear warmup, then step decay at milestones
# @title step decay
name: step
clock: null  # steps, share, samples or updates; null: steps, or updates where the server takes the steps
length: null  # of the whole schedule, in units of the clock; null: the budget
warmup: 0.0  # in units of the clock from 1 on, below 1 a share of the length
milestones: [0.5, 0.75]  # each in units of the clock from 1 on, below 1 a share of the length
factor: 0.1  # at each milestone
tune:
  factor: tag(log,interval(0.01,0.5))
