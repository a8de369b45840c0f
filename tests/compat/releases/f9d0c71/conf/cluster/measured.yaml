# calibrated on ray
format: 2
name: measured
start_s: 0.0281086
step:
  seconds: 6.9929e-05
  law: gamma
  cv: 6.65696
  trace: null
  spread: 0.0
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.00290978
    bytes_per_s: null
  down:
    latency_s: 0.00290978
    bytes_per_s: null
  shared: false
  collective: server
  group_size: null
  local:
    latency_s: null
    bytes_per_s: null
server:
  seconds: 0.00312935
  law: gamma
  cv: 1.50379
  count: 1
failures:
  mean_time_s: null
  downtime_s: 0.0
