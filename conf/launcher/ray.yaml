# real processes: Ray actors and a parameter server, wall clock
name: ray
address: ${oc.env:RAY_ADDRESS,null}  # an existing cluster (auto, or host:port); null: start a local one
workers_per_actor: null  # workers hosted as threads by one actor; null: one actor per core or GPU
gpus_per_actor: null  # GPUs of one actor, fractions allowed; null: 1 if there are GPUs, else 0
cpus_per_actor: 1  # cores of one actor, also its number of compute threads
devices_per_worker: 1  # over which each worker's replica lies: GPUs, or virtual CPU devices; see model.sharding
actors_per_worker: 1  # over which these devices are divided, so that a worker can span nodes
servers: 1  # parameter servers, each with a shard of the parameters
consistency: snapshot  # of several servers: all parts of a reply are of the same version, or per_shard: each has its own
exchange: null  # server (parameter server) or allreduce; null: all-reduce if the method allows it and several workers have a GPU each
placement: PACK  # PACK, SPREAD, STRICT_PACK or STRICT_SPREAD
object_store_bytes: null  # shared memory of a local cluster; null: sized from the data
log_to_driver: false  # show what actors print
timeout: 120  # seconds to wait for the start of actors, for a silent server and for a silent worker
on_server_loss: restore  # if the server is lost: fail, or restore it from the last checkpoint if there is one
on_worker_loss: fail  # if a worker is lost: fail (the run ends, and can be resumed), continue (the others take its steps) or replace
on_stall: lose  # if a worker's window takes ten times as long as usual, and longer than timeout: lose the worker, or warn
chaos: null  # deliberate faults of calls to the server, for tests: {seed: 0, request: 0.1, reply: 0.1, late: 0.1, twice: 0.1, latency: 0.01}
