# @package _global_
# does DiLoCo pretrain a language model as well as synchronous training? GPT-2 with 124 million parameters, 8 GPUs, equal tokens
# It has not run on several GPUs; at 30 % of their peak, eight A100s would take 50 minutes per run.
# It needs token shards in data/: see docs/tutorials/pretrain.md.
#   distopt run -m experiment=pretrain seed=0,1,2
defaults:
  - override /dataset: tokens
  - override /model: gpt
  - override /optimizer: synchronous
  - override /local: adamw
  - override /schedule: cosine
dataset:
  file: data/*_train_*.bin
  validation_file: data/*_val_*.bin
  context: 1024
  vocabulary: 50304  # GPT-2's 50,257 tokens, padded to a multiple of 128
model:
  width: 768
  layers: 12
  heads: 12
  precision: bf16
launcher:
  exchange: allreduce
metric: loss  # at equal tokens
workers: 8
batch_size: 64  # 524,288 tokens in a step of all workers
micro_batch_size: 16
tokens: 2621440000  # 5,000 steps, and 21 tokens per parameter
local:
  learning_rate: 0.0006
  b2: 0.95
  weight_decay: 0.1
  decayed: matrices
  clip_norm: 1.0
evaluate:
  points: 20
  min_points: 20
  share: 0.011  # under a tenth of one worker's training, since that worker evaluates alone
checkpoint:
  seconds: 900
hydra:
  sweeper:
    params:
      optimizer: synchronous,diloco
