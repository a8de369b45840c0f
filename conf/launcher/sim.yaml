# deterministic simulation in one process, timed by the model in cluster=
# @alias simulation, simulated
name: sim
width: null  # windows per vectorized batch and device; null: by the model's size and the run's length
share_programs: false  # true: on a CPU, use programs that serve all windows and seeds; for searches of short runs, as in advise
servers: 1  # the same as cluster.server.count
exchange: server  # allreduce is the same as cluster.network.collective=ring
on_worker_loss: null  # continue: updates go on without a failed worker, which rejoins from the center; null: they wait for it
devices: 1  # over which the workers are divided: GPUs, or virtual CPU devices
devices_per_worker: 1  # over which each worker's replica lies: GPUs, or virtual CPU devices; see model.sharding
