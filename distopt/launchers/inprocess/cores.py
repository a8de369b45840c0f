"""Threads to compute on all cores: XLA on CPU takes one after the other what a single thread asks for."""

import os
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache

import jax

from distopt.runs.provenance import cores


@cache
def get_core_pool() -> list[ThreadPoolExecutor]:
    """Return a thread for each core that XLA uses: `PJRT_NPROC`, where other processes have the rest."""
    count = int(os.environ.get("PJRT_NPROC") or 0) or cores()
    return [ThreadPoolExecutor(1, thread_name_prefix="core") for _ in range(count)]


def get_thread_pool(times: int = 1) -> list[ThreadPoolExecutor]:
    """Return the threads of all cores so many times; on a GPU a single one, as it has a queue of its own."""
    return get_core_pool() * times if jax.default_backend() == "cpu" else get_core_pool()[:1]


def make_finished_future[T](value: T) -> Future[T]:
    """Return what a thread would return for a value that is there already."""
    future: Future[T] = Future()
    future.set_result(value)
    return future
