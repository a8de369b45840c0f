# calibrated on ray
format: 2
name: measured
start_s: 0.0231743
step:
  seconds: 6.83499e-05
  law: gamma
  cv: 4.0905
  trace: null
  spread: 0.0
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.00133835
    bytes_per_s: null
  down:
    latency_s: 0.00133835
    bytes_per_s: null
  shared: false
  collective: server
  group_size: null
  local:
    latency_s: null
    bytes_per_s: null
server:
  seconds: 0.00385785
  law: gamma
  cv: 0.763394
  count: 1
  pull: immediate
failures:
  mean_time_s: null
  downtime_s: 0.0
