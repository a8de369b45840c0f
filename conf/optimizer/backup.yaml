# synchronous SGD with backup workers: the first n - b gradients make the update, late gradients are dropped
# @title SGD with backup workers
# @alias backup workers
name: backup
window: 1  # batches averaged per update and worker, as synchronous
backups: 1  # b; with 1, one straggler costs no time; the paper finds 4 of 100 best
tune:
  window: tag(log,interval(1,5))
  backups: interval(0,${workers_times:0.5})
  includes:
    synchronous: optimizer.backups=0
