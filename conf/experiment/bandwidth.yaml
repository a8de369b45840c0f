# @package _global_
# how much bandwidth do a parameter server, all-reduce and gossip need?
# About 10 s per run on two cores, 90 runs per seed. The second line adds optimizers that need a server, the third gossip.
#   distopt run -m experiment=bandwidth seed=0,1,2
#   distopt run -m experiment=bandwidth seed=0,1,2 optimizer=agn,adag cluster.network.collective=server
#   distopt run -m experiment=bandwidth seed=0,1,2 optimizer=dpsgd topology=ring,one_peer cluster.network.collective=server
defaults:
  - override /optimizer: averaging
  - override /dataset: mnist_or_fashion
  - override /model: mlp
  - override /launcher: sim
  - override /cluster: ethernet_1g
workers: 16
epochs: 5
cluster:
  network:
    collective: server
    down: {bytes_per_s: "${cluster.network.up.bytes_per_s}"}  # both ways at once
hydra:
  sweeper:
    params:
      cluster.network.up.bytes_per_s: 1e6,1e7,1e8,1e9,1e10  # 8 Mbit/s to 80 Gbit/s; a commit has 0.2 MB
      cluster.network.collective: server,ring,tree
      workers: 4,16,64
      optimizer: averaging
      optimizer.window: 5,20
