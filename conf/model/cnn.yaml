# small CNN for 28x28 and 32x32x3 images
name: cnn
features: 16  # channels of the first convolution; the second has twice as many
hidden: 64  # units of the dense layer
precision: float32  # of computing; bf16: layers compute in bfloat16, parameters, local state and commits stay float32
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
