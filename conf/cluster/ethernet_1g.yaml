# a parameter server behind one 1 Gbit/s Ethernet port
# @title 1 Gbit/s Ethernet
defaults:
  - homogeneous
  - _self_
name: ethernet_1g
network:
  up: {latency_s: 0.0001, bytes_per_s: 117.0e+6}  # TCP through one switch; 125 MB/s less 6 % for frames and headers
  down: {latency_s: 0.0001, bytes_per_s: 117.0e+6}  # full duplex: the same each way
  shared: true  # all workers go through the server's port
server:
  seconds: 0.0005  # about the time to add 19 MB to the center in memory
