workers: 8
epochs: null
batch_size: 32
seed: 0
on_bad_commit: stop
seeds: null
output: runs
name: port
resume: null
trackers: []
trackers_output: null
diagnostics: null
evaluate:
  points: 40
  every: 10
  samples: 10000
stop:
  updates: 18
  seconds: null
  accuracy: null
  loss: null
checkpoint:
  every: 10
  seconds: null
optimizer:
  name: adag
  window: 10
  gamma: 0.0001
  form: weight
  placement: server
compression:
  name: none
local:
  name: adam
  learning_rate: 0.01
  b1: 0.9
  b2: 0.999
  eps: 1.0e-08
  on_pull: keep
model:
  name: booth
  start:
  - -5.0
  - -5.0
  noise: 0.0
dataset:
  name: none
launcher:
  name: sim
  width: null
cluster:
  name: ethernet_1g
  start_s: 0.0
  step:
    seconds: 0.01
    law: gamma
    cv: 0.1
    trace: null
    spread: 0.0
  stragglers:
    chance: 0.0
    factor: 1.0
    workers: []
  network:
    up:
      latency_s: 0.0001
      bytes_per_s: 300
    down:
      latency_s: 0.0001
      bytes_per_s: 117000000.0
    shared: true
  server:
    seconds: 0.0005
    law: deterministic
    cv: 0.0
  failures:
    mean_time_s: null
    downtime_s: 0.0
