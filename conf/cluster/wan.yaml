# a slow wide-area network: each worker has its own link of 100 Mbit/s and 50 ms
# @title WAN
defaults:
  - homogeneous
  - _self_
name: wan
step:
  law: lognormal  # a right tail, because sites share their machines with others
  cv: 0.5  # as above, half the mean
  spread: 0.3  # sites own different machines
network:
  up: {latency_s: 0.05, bytes_per_s: 12.5e+6}  # half a round trip between continents; 100 Mbit/s
  down: {latency_s: 0.05, bytes_per_s: 12.5e+6}  # a symmetric link
  shared: false  # the links are the bottleneck, not the data centre's port
server:
  seconds: 0.0005  # about the time to add 19 MB to the center in memory
