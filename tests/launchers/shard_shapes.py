"""The shapes that devices hold while a sharded model trains."""

import gc
from unittest.mock import patch

import jax

import distopt
from distopt.system import gpus
from distopt.training.evaluation.evaluator import Evaluator


def watch_shards(overrides, shapes):
    """Train on two devices, with the last one as the host; return the shapes of what these two held of some arrays."""
    seen, evaluate = set(), Evaluator.__call__

    def look(evaluator, center, **options):
        assert {device.id for array in jax.tree.leaves(center) for device in array.devices()} == {0, 1}
        rows = evaluate(evaluator, center, **options)
        gc.collect()
        shards = [shard for array in jax.live_arrays() if array.shape in shapes for shard in array.addressable_shards]
        seen.update(shard.data.shape for shard in shards if shard.device.id < 2)
        return rows

    with patch.object(gpus, "find_host", lambda: jax.devices()[-1]), patch.object(Evaluator, "__call__", look):
        run = distopt.run(f"launcher=sim workers=2 steps=4 evaluate.points=1 launcher.devices_per_worker=2 {overrides}")
    assert run.finished, run.info["reason"]
    assert jax.numpy.ones(1).device.id == 0, "the default device is restored"
    return seen
