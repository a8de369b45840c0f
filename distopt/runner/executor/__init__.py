"""Makes the simulated runs of sweeps and tunings in parallel: in processes of this machine, or on a Ray cluster.

The driver keeps all state: run folders, Optuna's journal and the searches. A task is a group of runs that train
together, so a lost process or node costs no more than that.

| module | purpose |
|---|---|
| `interface` | `Executor`, which sweeps and tunings use |
| `shared` | one `Executor` for several workloads |
| `scheduler` | the queue of tasks, and which process takes which |
| `local` | processes of this machine |
| `inputs` | the data and files that another process needs |

`distopt.launchers.ray.trials` has the same for a Ray cluster.
"""
