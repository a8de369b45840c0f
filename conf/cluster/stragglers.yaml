# equal workers; some windows take five times as long
# @title stragglers
defaults:
  - homogeneous
  - _self_
name: stragglers
stragglers:
  chance: 0.05  # with 20 workers about one straggles in every round of a barrier
  factor: 5.0  # a core shared with other jobs, or a machine that swaps
