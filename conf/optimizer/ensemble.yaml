# ensemble: every worker trains its own model, and the mean of their predictions is evaluated
# @title ensemble
name: ensemble
window: 10  # how often members send parameters for evaluation; with local.on_pull=keep members do not depend on it
tune:
  unsearched:
    window: only sets how often it can be evaluated
