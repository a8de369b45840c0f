# @package _global_
# a pretrained Hugging Face model with its preprocessing: a causal language model, or a classifier of texts or images
model:
  name: hf
  id: null  # its name on the hub, such as distilbert/distilgpt2, or its folder; required
  revision: null  # branch, tag or commit; null: main. The run stores the commit
  task: null  # causal_lm or classification; null: classification for a table with the label column
  freeze: null  # patterns of the names of parameters that are not trained, such as ['*.wte.*']
  lora:  # low-rank adaptation through peft: only adapters and a new head are trained
    rank: null  # null: full fine-tuning
    alpha: null  # the adapters are scaled by alpha / rank; null: the rank
    dropout: 0.0
    targets: null  # names of the adapted modules; null: peft's choice for the architecture
  precision: float32  # of computing; bf16: products and frozen weights are bfloat16, trained parameters stay float32
  sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
# defaults for fine-tuning
batch_size: 4
local:
  learning_rate: 0.0001
