# calibrated on ray
format: 2
name: measured
start_s: 0.00854461
step:
  seconds: 4.26176e-05
  law: gamma
  cv: 4.30292
  trace: null
  spread: 0.0470143
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.00206788
    bytes_per_s: null
  down:
    latency_s: 0.00206788
    bytes_per_s: null
  shared: false
  collective: server
  group_size: null
  local:
    latency_s: null
    bytes_per_s: null
server:
  seconds: 0.00325582
  law: gamma
  cv: 0.990966
  count: 1
  pull: immediate
failures:
  mean_time_s: null
  downtime_s: 0.0
