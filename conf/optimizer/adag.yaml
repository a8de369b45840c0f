# ADAG, asynchronous distributed adaptive gradients: AGN, scaled per weight by how far the center moved
# @title ADAG
name: adag
window: 10  # as AGN
gamma: 1.0e-4  # the thesis's recommendation, per weight; lower it if training is unstable
form: weight  # as in the thesis's runs; norm (one scale per commit, needs a larger gamma) or squared (per weight)
placement: server  # the server keeps pulled centers (n copies); message: commits carry them; worker: pulls again, scales
tune:
  window: tag(log,interval(1,50))
  gamma: tag(log,interval(1e-7,1.0))
  includes:
    agn: optimizer.gamma=1e30
    downpour:
      set: optimizer.gamma=1e30 optimizer.window=1
      when: optimizer.window=1
