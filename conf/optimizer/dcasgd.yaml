# DC-ASGD: delay-compensated asynchronous SGD
# @title DC-ASGD
name: dcasgd
window: 1  # batches averaged per commit and worker; 1 is the paper's method
compensation: 0.04  # the default of MXNet; about 2 with adaptive=true
adaptive: false  # true: compensation divided by the gradients' root mean square
decay: 0.95  # of that mean square; as in Multiverso
eps: 1.0e-7  # under the root; as in Multiverso
tune:
  window: tag(log,interval(1,5))
  compensation: tag(log,interval(0.004,0.4))
  local: sgd
  includes:
    downpour:
      set: optimizer.compensation=0 optimizer.window=1
      when: optimizer.window=1 local=sgd
  unsearched:
    decay: only adaptive=true reads it
    eps: only guards against division by 0
