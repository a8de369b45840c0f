# geo-distributed regions: 10 Gbit/s inside, 100 Mbit/s between them
# @title geo-distributed regions
defaults:
  - homogeneous
  - _self_
name: regions
network:
  up: {latency_s: 0.05, bytes_per_s: 12.5e+6}  # as wan: half a round trip between continents; 100 Mbit/s
  down: {latency_s: 0.05, bytes_per_s: 12.5e+6}
  local: {latency_s: 0.00005, bytes_per_s: 1.17e+9}  # as ethernet_10g; used by optimizers with a server in each region
