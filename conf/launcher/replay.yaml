# repeats a recorded commit order in one process
name: replay
trace: ???  # a run's folder, or a CSV with a column `worker` and one row per commit, in the order applied
devices_per_worker: 1  # over which each worker's replica lies: GPUs, or virtual CPU devices; see model.sharding
