# how do the optimizers that the full study leaves out do, in a screening with one search?
optimizers: [synchronous, ace, adpsgd, async_diloco, backup, ca2fl, choco, d2, dana, delay_adaptive, dpsgd, eamsgd, easgd,
  exact_diffusion, fedasync, fednova, fedprox, gap_aware, gem, gossip_pga, gradient_tracking, halos, hierarchical, hogwild,
  iag, noloco, omnivore, post_local, rennala, rescaled, ringleader, ringmaster, slowmo, softsync, ssp, zealous]
trials: 30
seeds: 2
final_seeds: 5
restarts: 0
reference: synchronous
settings: launcher=sim workers=8 epochs=null
workloads:
  words_stragglers: experiment=study/words cluster=stragglers stop.seconds=10 metric=suboptimality target=0.02
