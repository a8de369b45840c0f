#!/bin/bash
# Starts a Ray cluster on the nodes of a job and runs one distopt command on it:
#   sbatch docs/examples/cluster/slurm.sh workers=32 optimizer=adag   # in the folder that has .venv
#SBATCH --nodes=4 --ntasks-per-node=1 --cpus-per-task=16 --exclusive --time=02:00:00
source .venv/bin/activate
export RAY_SYMMETRIC_RUN_CLUSTER_WAIT_TIMEOUT=120 # seconds in which all nodes must have come
RAY_AUTH_TOKEN=$(python -c 'import secrets; print(secrets.token_hex(32))')
export RAY_AUTH_TOKEN RAY_AUTH_MODE=token # srun passes them to every node
export RAY_USAGE_STATS_ENABLED=0 RAY_USAGE_STATS_REPORT_URL='' # with a URL, Ray reports that statistics are off
# Ray queries cloud metadata services unless its home has a cluster configuration.
ray_home=$(mktemp -d "$SLURM_SUBMIT_DIR/.ray-home.XXXXXX") || exit
trap 'rm -rf "$ray_home"' EXIT
echo '{}' >"$ray_home/ray_bootstrap_config.yaml" || exit
export XDG_CACHE_HOME=${XDG_CACHE_HOME:-$HOME/.cache}
head=$(scontrol show hostnames "$SLURM_JOB_NODELIST" | head -n 1)
srun --nodes="$SLURM_NNODES" --ntasks="$SLURM_NNODES" --cpus-per-task="$SLURM_CPUS_PER_TASK" env HOME="$ray_home" \
    ray symmetric-run --address="$head:6379" --min-nodes="$SLURM_NNODES" --num-cpus="$SLURM_CPUS_PER_TASK" -- \
    env HOME="$HOME" distopt run launcher.address=auto output="$SLURM_SUBMIT_DIR/results" "$@"
