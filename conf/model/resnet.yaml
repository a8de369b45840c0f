# ResNet for images of 8x8 and larger
name: resnet
blocks: [1, 1]  # in each stage; after the first, stages halve the resolution and double the channels
width: 16  # channels of the first stage
norm: group  # group or batch
statistics: recompute  # of norm=batch, for evaluations: recompute, average (over workers) or local (of each)
precision: float32  # of computing; bf16: layers compute in bfloat16, parameters, local state and commits stay float32
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
