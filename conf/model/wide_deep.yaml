# Wide & Deep: a linear model of sparse features plus an MLP on the sum of their embeddings
name: wide_deep
embedding: 16  # embedding dimension
hidden: [64, 32]  # sizes of the hidden layers
dropout: 0.0  # fraction of hidden units dropped in training
precision: float32  # of computing; bf16: layers compute in bfloat16, parameters, local state and commits stay float32
sharding: none  # of each array over the devices of a worker (launcher.devices_per_worker): none, fsdp or tensor
