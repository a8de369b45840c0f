# NoLoCo: DiLoCo in random pairs, without all-reduce
defaults:
  - override /topology@_global_.topology: pairs
name: noloco
window: 50
learning_rate: 0.7  # of the outer step
momentum: 0.5
# @tune window=tag(log,interval(10,250))
# @tune learning_rate=tag(log,interval(0.1,1))
# @tune momentum=interval(0,0.95)
