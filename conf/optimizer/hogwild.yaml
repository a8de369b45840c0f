# Hogwild!: lock-free asynchronous SGD with inconsistent reads
# @title Hogwild!
name: hogwild
window: 1  # every gradient is written at once
torn: 0.5  # share of a read that is older than the rest; 0: whole reads, Downpour
tune:
  window: tag(log,interval(1,5))
  includes:
    downpour: optimizer.torn=0
  unsearched:
    torn: describes the machine
