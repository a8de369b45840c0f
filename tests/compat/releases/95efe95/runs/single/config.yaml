workers: 2
epochs: null
steps: null
tokens: null
batch_size: 32
label_smoothing: 0.0
held_out: null
seed: 0
on_bad_commit: stop
seeds: null
output: runs
name: single
resume: null
trackers: []
trackers_output: null
diagnostics: null
fragments:
  count: 1
  pattern: sequential
  blend: 0.0
  overlap: 0
quorum:
  size: null
  grace: 0.0
teacher: null
distillation:
  temperature: 4
  share: 0.5
evaluate:
  points: 40
  every: 10
  samples: 10000
  average: null
  decay: 0.999
stop:
  updates: 18
  seconds: null
  accuracy: null
  loss: null
  metric: null
  target: null
checkpoint:
  every: 10
  seconds: null
topology:
  name: none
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
fold:
  name: mean
attack:
  name: none
local:
  name: rmsprop
  learning_rate: 0.01
  decay: 0.9
  eps: 1.0e-08
  on_pull: keep
  clip_norm: null
  max_norm: null
  weight_decay: 0.0
  decayed: null
schedule:
  name: constant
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
  devices_per_worker: 1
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
    collective: server
    group_size: null
    local:
      latency_s: null
      bytes_per_s: null
  server:
    seconds: 0.0
    count: 1
    law: deterministic
    cv: 0.0
  failures:
    mean_time_s: null
    downtime_s: 0.0
