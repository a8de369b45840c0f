"""Trains in virtual time with replicas over devices of this process, which must be fresh; see `test_devices.py`.

The command line has a folder, and as JSON a list of runs, each a list of overrides. It prints as JSON for each of them
the shapes of what the first device holds of a worker's parameters after a window. The runs lie in the folder.
"""

import json
import sys

import jax

from distopt.config import compose
from distopt.runner import run as runner
from distopt.training.building import build
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.worker_programs import Replica
from distopt.trees import paths


def main() -> None:
    """Carry out the runs."""
    folder, runs, held = sys.argv[1], json.loads(sys.argv[2]), []
    for i, overrides in enumerate(runs):
        run = runner.run(compose(["launcher=sim", f"output={folder}", f"name=run{i}", *overrides]))
        assert run.status == "done", run.info["reason"]
        experiment = build(run.config)
        replica = Replica(experiment)
        params = replica.compute_window(replica.start(), Itinerary(experiment, 0).next()).window.end
        shapes = [leaf.addressable_shards[0].data.shape for leaf in jax.tree.leaves(params)]
        held.append(dict(zip(paths(params), shapes, strict=True)))
    print(json.dumps(held))


if __name__ == "__main__":
    main()
