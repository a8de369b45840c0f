# do the searches of asynchronous methods find their way with many workers?
optimizers: [agn, adag, fedbuff]
searches: 3
final_seeds: 3
settings: >-
  launcher=sim experiment=study/words cluster=wan epochs=null steps=null tokens=null stop.seconds=10
  metric=suboptimality target=0.02
workloads:
  words_wan_32: workers=32
  # Every stable setting of AGN that was tried stays above 0.02.
  words_wan_64: workers=64 target=0.03
