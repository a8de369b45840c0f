"""Collectives between the threads that stand in for Ray's actors; `jax.vmap` computes them."""

import threading
from collections import Counter

import jax
import numpy as np

from distopt.launchers.ray.modes.allreduce import client
from distopt.launchers.ray.transport.collective import AXIS
from scripts.tools.processes import LIMIT_S
from tests.launchers.ray import threads


def replace_group(monkeypatch, workers):
    """Let all-reduce run in threads; return the number of collectives that each worker has entered."""
    barrier = threading.Barrier(workers, timeout=LIMIT_S)
    threads.at_end.callback(barrier.abort)
    contributions = [None] * workers
    entered = Counter()

    class ThreadGroup:
        def __init__(self, address, rank, size, **timeouts):
            self.rank = rank
            self.size = size

        def program(self, function):
            batched = jax.jit(jax.vmap(function, axis_name=AXIS))

            def run_collective(tree):
                entered[self.rank] += 1
                contributions[self.rank] = tree
                barrier.wait()
                stacked = jax.tree.map(lambda *leaves: np.stack(leaves), *contributions)
                barrier.wait()
                own = jax.tree.map(lambda leaf: np.asarray(leaf)[self.rank], batched(stacked))
                return jax.device_put(own, jax.local_devices()[0])

            return run_collective

    monkeypatch.setattr(client, "Group", ThreadGroup)
    return entered
