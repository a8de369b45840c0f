# GPUs in one box joined by NVLink, the server on one of them
# @title NVLink
defaults:
  - homogeneous
  - _self_
name: nvlink
network:
  up: {latency_s: 0.00001, bytes_per_s: 450.0e+9}  # a kernel launch and its completion; fourth generation, one direction
  down: {latency_s: 0.00001, bytes_per_s: 450.0e+9}  # full duplex: the same each way
  shared: true  # all workers go through the links of the server's GPU
server:
  seconds: 0.00003  # time to add 19 MB in GPU memory: 58 MB of traffic at about 2 TB/s
