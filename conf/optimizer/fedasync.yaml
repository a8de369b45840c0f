# FedAsync: the server mixes each worker's parameters into the center, with less weight if they are stale
# @title FedAsync
defaults:
  - override /local@_global_.local: sgd
name: fedasync
window: 10  # as averaging
mixing: 0.6  # usual values are 0.6 to 0.9
weighting: polynomial  # constant, polynomial or hinge
exponent: 0.5  # usual for polynomial; 10 for hinge
hinge: 4  # usual; staleness up to which hinge keeps the full weight
proximal: 0.0  # strength of the pull back to the start of the window; 0: none, as most implementations
tune:
  window: tag(log,interval(1,50))
  mixing: interval(0.1,1)
  local: adam
  unsearched:
    exponent: the usual value; more ranges would thin out the trials
    hinge: only weighting=hinge reads it
    proximal: chooses a variant
