# calibrated on ray
name: measured
start_s: 0.0142985
step:
  seconds: 5.60066e-05
  law: gamma
  cv: 1.75166
  trace: null
  spread: 0.0
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.000772163
    bytes_per_s: null
  down:
    latency_s: 0.000772163
    bytes_per_s: null
  shared: false
  collective: server
  group_size: null
  local:
    latency_s: null
    bytes_per_s: null
server:
  seconds: 0.00189067
  law: gamma
  cv: 0.623794
  count: 1
failures:
  mean_time_s: null
  downtime_s: 0.0
