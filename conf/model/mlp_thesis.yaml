# the thesis's MLP 784-1000-2000-1000-10, 4,798,010 parameters
name: mlp_thesis
precision: float32  # of computing; bf16: layers compute in bfloat16, parameters, local state and commits stay float32
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
