# virtual time: exact asynchronous semantics in one process; the clock comes from cluster=
# @alias simulation, simulated
name: sim
width: null  # windows per vectorized batch; null: by the model's size
devices_per_worker: 1  # over which each worker's replica lies: GPUs, or parts of the CPU; see model.sharding
