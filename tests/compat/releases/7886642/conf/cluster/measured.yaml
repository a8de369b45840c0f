# calibrated on ray
name: measured
start_s: 0.977961
step:
  seconds: 0.000247562
  law: gamma
  cv: 9.56649
  trace: null
  spread: 0.0
stragglers:
  chance: 0.0
  factor: 1.0
  workers: []
network:
  up:
    latency_s: 0.0012548
    bytes_per_s: null
  down:
    latency_s: 0.0012548
    bytes_per_s: null
  shared: false
server:
  seconds: 0.0193264
  law: gamma
  cv: 1.41555
failures:
  mean_time_s: null
  downtime_s: 0.0
