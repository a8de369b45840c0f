# calibrated on ray
format: 2
name: measured
start_s: 0.025896
step:
  seconds: 6.49747e-05
  law: gamma
  cv: 5.70497
  trace: null
  spread: 0.203548
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.00217387
    bytes_per_s: null
  down:
    latency_s: 0.00217387
    bytes_per_s: null
  shared: false
  collective: server
  group_size: null
  local:
    latency_s: null
    bytes_per_s: null
server:
  seconds: 0.0047542
  law: gamma
  cv: 0.885157
  count: 1
  pull: immediate
failures:
  mean_time_s: null
  downtime_s: 0.0
