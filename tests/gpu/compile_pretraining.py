"""The programs of `experiment=pretrain` compile for A100s, call no host, and fit into the predicted memory.

Their attention is the plain kernel, since the fused one compiles only with cuDNN.
"""

from functools import partial

import jax
import numpy as np
import pytest

from distopt.config import compose, validate
from distopt.launchers.ray.modes.allreduce.programs import apply_summed, gathered_leaves, total
from distopt.training.building import build
from distopt.training.evaluation.splits import choose_chunk_size
from distopt.training.plan.shapes import shapes
from distopt.training.plan.teacher import batch_shapes
from distopt.training.spec.participation import RestartCause
from distopt.training.worker.batches import Itinerary
from distopt.training.worker.restart import Remains, ServerView, plan_restarts, restart
from distopt.training.worker.worker import Resident, Worker
from distopt.trees import tree_bytes
from tests.gpu.a100 import compile_for_gpu, count_bytes, make_mesh, predict_memory
from tests.readers.token_files import write_shards


def compile_worker(experiment):
    """Return the memory of a worker with all-reduce while it runs each of its programs; no array is made."""
    rules, task, layout = experiment.method.optimizer, experiment.problem.model, shapes(experiment)
    start = partial(restart, RestartCause.START, experiment.method, plan_restarts(experiment))
    state = jax.eval_shape(start, ServerView(layout.params), Remains(task.initial[1]))
    server_state = jax.eval_shape(lambda center: rules.server.init(center, experiment.workers), layout.params)
    inputs = Itinerary(experiment, 0).next(), jax.random.key(0), Resident((), {})
    window = compile_for_gpu(Worker(experiment, brief=True).compute_window, *state, *inputs, donate=1)
    assert "bf16" in window.as_text()

    gathered, who = gathered_leaves(layout.message, every=False), np.arange(experiment.workers)

    def exchange(center, server_state, message, who):
        return apply_summed(rules, gathered, center, server_state, total((message, who[1]), gathered), who, who + 1)

    copied = jax.sharding.PartitionSpec()
    on_all = jax.shard_map(exchange, mesh=make_mesh(len(who)), in_specs=copied, out_specs=copied, check_vma=False)
    update = compile_for_gpu(on_all, layout.params, server_state, layout.message, who, donate=1, gpus=len(who))
    assert "all-reduce" in update.as_text()
    return {
        "window": count_bytes(window) + tree_bytes(server_state),
        "update": count_bytes(update) + tree_bytes(state.kept),
    }


def compile_evaluation(experiment):
    task = experiment.problem.model
    batch = batch_shapes(experiment.problem.dataset, choose_chunk_size(experiment))
    return compile_for_gpu(partial(task.loss, key=None), *task.initial, batch)


@pytest.mark.parametrize("optimizer", ["synchronous", "diloco"])
def test_the_recipe_for_pretraining(optimizer, monkeypatch, capsys, tmp_path):
    monkeypatch.chdir(tmp_path)
    write_shards(train=2**20, validation=2**15)
    overrides = f"experiment=pretrain dataset.resident=false optimizer={optimizer}"
    predicted = predict_memory(overrides, capsys)["memory_worker"]
    monkeypatch.setattr(jax, "default_backend", lambda: "gpu")
    experiment = build(validate(compose(overrides)))
    saving = experiment.problem.model._replace(saves_memory=True)  # as on a GPU that has only the predicted memory
    experiment = experiment.with_problem(model=saving)
    needed = compile_worker(experiment)
    if optimizer == "diloco":  # the program is the same for both
        needed["evaluation"] = count_bytes(compile_evaluation(experiment))
    print(f"{optimizer}: predicted {predicted:,} bytes, compiled {needed}")
    assert max(needed.values()) <= predicted
