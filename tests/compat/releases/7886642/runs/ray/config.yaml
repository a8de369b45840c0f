workers: 2
epochs: null
batch_size: 32
seed: 0
on_bad_commit: stop
seeds: null
output: runs
name: ray
resume: null
trackers: []
trackers_output: null
diagnostics: null
evaluate:
  points: 2
  every: null
  samples: 10000
stop:
  updates: 600
  seconds: null
  accuracy: null
  loss: null
checkpoint:
  every: 1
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
  name: ray
  address: null
  workers_per_actor: null
  gpus_per_actor: null
  cpus_per_actor: 1
  placement: PACK
  object_store_bytes: null
  log_to_driver: false
  timeout: 120
  on_server_loss: restore
  on_worker_loss: fail
  chaos: null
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
