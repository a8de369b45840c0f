# D-PSGD: every worker takes its steps and averages with its neighbours only
# @alias gossip, DSGD, decentralized SGD
defaults:
  - override /topology@_global_.topology: ring
name: dpsgd
window: 1
order: atc  # `atc` averages after the steps, `cta` before them
# @tune window=tag(log,interval(1,5))
