# calibrated on ray
format: 2
name: measured
start_s: 0.00660034
step:
  seconds: 1.31942e-05
  law: gamma
  cv: 2.01696
  trace: null
  spread: 0.0577128
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.000330409
    bytes_per_s: null
  down:
    latency_s: 0.000330409
    bytes_per_s: null
  shared: false
  collective: server
  group_size: null
  local:
    latency_s: null
    bytes_per_s: null
server:
  seconds: 0.000542616
  law: gamma
  cv: 0.902301
  count: 1
  pull: immediate
failures:
  mean_time_s: null
  downtime_s: 0.0
