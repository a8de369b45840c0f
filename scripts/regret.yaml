# how close do the defaults of `distopt tune` get to a dense search?
optimizers: [synchronous, averaging, diloco, fedopt, scaffold, downpour, agn, adag]
searches: 3
final_seeds: 1  # `scripts.regret` measures the chosen settings with seeds of its own
settings: launcher=sim workers=8 epochs=null steps=null tokens=null stop.seconds=5
workloads:
  words_fast: experiment=study/words cluster=ethernet_10g metric=suboptimality target=0.02
  mnist_fast: experiment=study/mnist cluster=ethernet_10g stop.seconds=10 target=0.92
  # non-convex, and held out: do not develop the protocol on it
  digits_stragglers: >-
    model=mlp model.hidden=[32] dataset=digits dataset.validation_fraction=0.4 batch_size=8 evaluate.samples=100
    cluster=stragglers metric=loss target=0.15
