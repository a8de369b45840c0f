workers: 4
epochs: 4
batch_size: 32
seed: 0
on_bad_commit: stop
seeds: null
output: runs
name: vectorized
resume: null
trackers: []
trackers_output: null
diagnostics: null
evaluate:
  points: 40
  every: 10
  samples: 10000
stop:
  updates: null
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
  name: sgd
  learning_rate: 0.1
  on_pull: keep
model:
  name: logistic
dataset:
  name: digits
  partition: iid
  alpha: 0.5
launcher:
  name: sim
  width: null
cluster:
  name: homogeneous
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
      latency_s: 0.0
      bytes_per_s: null
    down:
      latency_s: 0.0
      bytes_per_s: null
    shared: false
  server:
    seconds: 0.0
    law: deterministic
    cv: 0.0
  failures:
    mean_time_s: null
    downtime_s: 0.0
