# deterministic simulation in one process, timed by the model in cluster=
# @alias simulation, simulated
name: sim
width: null  # windows per vectorized batch; null: by the model's size
devices_per_worker: 1  # over which each worker's replica lies: GPUs, or virtual CPU devices; see model.sharding
