# Gap-Aware: Downpour, each weight scaled by how many usual commits the center moved since the pull
# @title Gap-Aware
name: gap_aware
window: 5  # as downpour; the paper uses 1
decay: 0.999  # memory of about a thousand commits, as in the authors' code
eps: 1.0e-9  # the authors' 1e-8 times a learning rate of 0.1
tune:
  window: tag(log,interval(1,25))
  unsearched:
    decay: the usual value; more ranges would thin out the trials
    eps: only guards against division by 0
