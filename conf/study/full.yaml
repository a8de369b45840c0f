# which optimizer is the fastest as communication gets dearer and workers less equal?
optimizers: [synchronous, averaging, diloco, fedopt, scaffold, downpour, agn, adag, dynsgd, dcasgd, aeasgd, fedbuff, sgp]
trials: 30  # of every search
seeds: 2  # of every trial
final_seeds: 5  # other ones, with which the best setting is reported
searches: 3
restarts: 0
reference: synchronous
# A step takes 10 ms, so the fast network's budgets are the time for 500 steps per worker on words, and 1,000 on
# MNIST and text; the other clusters get more. On the fast network, synchronous SGD reaches the targets within half of
# the budget. Text is reported on its validation half, since most of the test half also occurs in the training text.
settings: launcher=sim workers=8 epochs=null steps=null tokens=null
transfer: [words_*, mnist_*, text_*]
# With 32 workers the searches of asynchronous methods start at too low a learning rate, and most of them fail.
unreported: [words_wan_32]
workloads:
  words_fast: experiment=study/words cluster=ethernet_10g stop.seconds=5 metric=suboptimality target=0.02
  words_stragglers: experiment=study/words cluster=stragglers stop.seconds=10 metric=suboptimality target=0.02
  words_wan: experiment=study/words cluster=wan stop.seconds=10 metric=suboptimality target=0.02
  words_wan_32: experiment=study/words cluster=wan workers=32 stop.seconds=10 metric=suboptimality target=0.02
  mnist_fast: experiment=study/mnist cluster=ethernet_10g stop.seconds=10 target=0.92
  mnist_stragglers: experiment=study/mnist cluster=stragglers stop.seconds=12 target=0.92
  mnist_wan: experiment=study/mnist cluster=wan stop.seconds=15 target=0.92
  text_fast: experiment=study/text cluster=ethernet_10g stop.seconds=10 target=3.15 held_out=validation seeds=1 final_seeds=3
  text_wan: experiment=study/text cluster=wan stop.seconds=25 target=3.15 held_out=validation seeds=1 final_seeds=3
