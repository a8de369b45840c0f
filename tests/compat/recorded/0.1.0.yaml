workers: 2
epochs: 1
batch_size: 32
seed: 0
seeds: null
output: results
name: null
evaluate:
  points: 40
  every: null
  samples: 10000
stop:
  updates: null
  seconds: null
  accuracy: null
  loss: null
optimizer:
  name: adag
  window: 10
  gamma: 0.0001
local:
  name: adam
  learning_rate: 0.001
  b1: 0.9
  b2: 0.999
  eps: 1.0e-08
  on_pull: keep
model:
  name: mlp
  hidden:
  - 64
  dropout: 0.0
dataset:
  name: digits
  partition: iid
  alpha: 0.5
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
