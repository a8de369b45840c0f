# workers of different speeds, ideal network and server
# @title heterogeneous cluster
defaults:
  - homogeneous
  - _self_
name: heterogeneous
step:
  spread: 0.5  # a mix of machine generations; of 20 workers the fastest is about five times as fast as the slowest
