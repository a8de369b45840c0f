# a parameter server behind one 10 Gbit/s Ethernet port
# @title 10 Gbit/s Ethernet
defaults:
  - ethernet_1g
  - _self_
name: ethernet_10g
network:
  up: {latency_s: 0.00005, bytes_per_s: 1.17e+9}  # TCP latency, mostly in the kernels; 1.25 GB/s less 6 % for headers
  down: {latency_s: 0.00005, bytes_per_s: 1.17e+9}  # full duplex: the same each way
