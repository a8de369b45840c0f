workers: 4
epochs: null
steps: null
tokens: null
budget: per_worker
batch_size: 32
micro_batch_size: null
label_smoothing: 0.0
held_out: null
matmul_precision: null
release: '0.11'
legacy_kernels: false
seed: 0
on_bad_commit: stop
seeds: null
metric: null
target: null
cost: null
output: runs
name: ca2fl-vectorized
resume: null
from_environment: []
trust_code: false
trackers: []
trackers_output: null
debug: false
diagnostics: null
fragments:
  count: 1
  pattern: sequential
  blend: 0.0
  overlap: 0
quorum:
  size: null
  grace: 0.0
clients:
  share: 1.0
  weighting: equal
  epochs: null
  legacy: false
init_from: null
refit_preprocessing: false
conversion_check: error
teacher: null
adapter:
  channels: auto
  outputs: auto
  classes_as_vocabulary: false
  bos: true
  id2label: true
  chat_template: true
  execution: auto
  threads: 1
  device: auto
distillation:
  temperature: 4
  share: 0.5
evaluate:
  points: 40
  every: 10
  start: null
  growth: 1.07
  samples: 10000
  share: 0.2
  min_points: 4
  average: null
  decay: 0.999
  clients: null
  replicas: true
  maximize: []
  minimize: []
stop:
  updates: 28
  seconds: null
  accuracy: null
  loss: null
  metric: null
  target: null
  hold: null
  deadline: null
checkpoint:
  every: 10
  seconds: null
topology:
  name: none
optimizer:
  name: ca2fl
  window: 1
  buffer: 3
  learning_rate: 1.0
compression:
  name: none
fold:
  name: mean
attack:
  name: none
local:
  name: sgd
  learning_rate: 0.2
  on_pull: keep
  clip_norm: null
  max_norm: null
  weight_decay: 0.0
  coupled_decay: false
  decayed: null
schedule:
  name: constant
model:
  name: mlp
  hidden:
  - 2
  dropout: 0.0
  dropout_input: 0.0
  activation: relu
  norm: none
  statistics: recompute
  precision: float32
  sharding: none
dataset:
  name: digits
  validation_fraction: 0.2
  partition: iid
  alpha: 0.5
  resident: auto
  normalize: false
  whiten: null
launcher:
  name: sim
  width: 4
  share_programs: false
  servers: 1
  exchange: server
  on_worker_loss: null
  devices: 1
  devices_per_worker: 1
cluster:
  name: heterogeneous
  start_s: 0.0
  proxy_for: null
  step:
    seconds: 0.01
    accelerator: null
    mfu: 0.4
    law: gamma
    cv: 0.1
    trace: null
    spread: 0.5
  stragglers:
    chance: 0.0
    per: window
    factor: 1.0
    workers: []
  network:
    up:
      latency_s: 0.0
      bytes_per_s: null
    down:
      latency_s: 0.0
      bytes_per_s: null
    workers:
      latency_s: null
      bytes_per_s: null
    shared: false
    collective: server
    requantize: false
    group_size: null
    local:
      latency_s: null
      bytes_per_s: null
  server:
    seconds: 0.0
    count: 1
    colocated: null
    law: deterministic
    cv: 0.0
    pull: immediate
  failures:
    mean_time_s: null
    downtime_s: 0.0
    trace: null
    detection_s: 0.1
