# the thesis's MLP with the initialization and the loss of Keras 2.0
name: mlp_keras
hidden: [1000, 2000, 1000]  # sizes of the hidden layers
init: glorot  # of the weights: glorot (uniform, as in Keras) or lecun (normal, as in Flax)
clip: 1.0e-7  # the loss clips probabilities to [clip, 1 - clip]; null: no clipping
precision: float32  # of computing; bf16: layers compute in bfloat16, parameters, local state and commits stay float32
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
