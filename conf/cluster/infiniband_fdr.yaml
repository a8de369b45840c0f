# a parameter server behind one FDR InfiniBand port, 56 Gbit/s
# @title FDR InfiniBand
defaults:
  - ethernet_1g
  - _self_
name: infiniband_fdr
network:
  up: {latency_s: 0.000002, bytes_per_s: 6.8e+9}  # remote memory access without the kernel; 64 of 66 bits carry data
  down: {latency_s: 0.000002, bytes_per_s: 6.8e+9}  # full duplex: the same each way
