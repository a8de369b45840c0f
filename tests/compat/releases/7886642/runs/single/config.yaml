workers: 2
epochs: null
batch_size: 32
seed: 0
on_bad_commit: stop
seeds: null
output: runs
name: single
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
  name: fedopt
  window: 10
  server:
    name: adam
    learning_rate: 0.01
    b1: 0.9
    b2: 0.99
    eps: 0.001
    initial_accumulator_value: 1.0e-06
compression:
  name: none
local:
  name: rmsprop
  learning_rate: 0.01
  decay: 0.9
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
  width: 1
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
