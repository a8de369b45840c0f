# GPT-style transformer language model
name: gpt
width: 64  # of the residual stream
layers: 2
heads: 4
dropout: 0.0  # 0.2 for many passes over a small text
tied: true  # the output layer has the weights of the embedding
precision: float32  # of computing; bf16: layers compute in bfloat16, parameters, local state and commits stay float32
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor; pipeline: whole layers on each device
