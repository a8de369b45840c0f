"""Programs lower for CUDA with the branches for GPUs taken, and get no compiler option that is meant for CPUs.

This needs no GPU, and shows nothing of speed or rounding on one. In a process of its own, JAX reports a GPU and
`jax.jit` exports whatever distopt calls. So distopt is imported only inside the functions that run there.
"""

import sys
from functools import partial

import jax
import numpy as np
import pytest

from tests.launchers.four_devices import four_devices

pytestmark = pytest.mark.slow

EXPORTED = []  # the module that made each program
GPT = "model=gpt model.width=8 model.heads=1 dataset=pydoc dataset.context=4"
ONE_BY_ONE, VECTORIZED = "training.plan.program_cache", "launchers.inprocess.vectorized.programs"


class Exporting:
    """A jitted function that is exported for CUDA when it is first called, or compiled ahead."""

    def __init__(self, jitted, module):
        self._jitted, self._module, self._new = jitted, module, True

    def __getattr__(self, name):
        return getattr(self._jitted, name)

    def export(self, *arguments):
        exported = jax.export.export(self._jitted, platforms=["cuda"])(*arguments)
        assert exported.platforms == ("cuda",)
        EXPORTED.append(self._module.removeprefix("distopt."))
        self._new = False

    def lower(self, *arguments):
        self.export(*arguments)
        return self._jitted.lower(*arguments)

    def __call__(self, *arguments):
        results = self._jitted(*arguments)
        nested = any(isinstance(leaf, jax.core.Tracer) for leaf in jax.tree.leaves((arguments, results)))
        if self._new and not nested:
            self.export(*arguments)
        return results


def pretend_a_gpu():
    def jit(function=None, *, real=jax.jit, **options):
        module = sys._getframe(1).f_globals["__name__"]
        if not module.startswith("distopt."):
            return real(function, **options) if function else partial(real, **options)
        assert not options.get("compiler_options"), f"{module} gives a GPU {options}"
        return Exporting(real(function, **options), module)

    jax.jit, jax.default_backend = jit, lambda: "gpu"
    from distopt.training.plan import flops

    flops.LARGE = flops.SIZE  # the CPU has to multiply them


@pytest.fixture(scope="module")
def there():
    with four_devices() as call:
        call(pretend_a_gpu)
        yield call


def of_run(words, folder):
    import distopt

    EXPORTED.clear()
    short = "launcher=sim model=logistic workers=4 optimizer.window=2 stop.updates=3 evaluate.points=1"
    run = distopt.run([*short.split(), *words.split(), f"output={folder}"])
    assert run.finished, run.info["reason"]
    run.predict(np.zeros((1, 8, 8), np.float32))
    return EXPORTED


@pytest.mark.parametrize(
    ("words", "modules"),
    [
        ("optimizer=fedbuff", {VECTORIZED, "tasks.task"}),
        ("optimizer=dpsgd launcher.devices=2", {VECTORIZED, "training.evaluation.replicas"}),
        ("optimizer=diloco fragments.overlap=1", {ONE_BY_ONE}),
        ("optimizer=hierarchical optimizer.period=1", {ONE_BY_ONE, "training.server.regions"}),
    ],
)
def test_all_programs_of_a_run(there, tmp_path, words, modules):
    assert modules <= set(there(of_run, words, tmp_path))


def built(words):
    from distopt.config import compose, validate
    from distopt.training.building import build

    return build(validate(compose(["launcher=sim", *words.split()])))


def for_cuda(function, *arguments):
    return jax.export.export(jax.jit(function), platforms=["cuda"])(*arguments).mlir_module()


def of_window(words):
    from distopt.training.worker.batches import Itinerary
    from distopt.training.worker.devices import Devices
    from distopt.training.worker.worker import Resident, Worker

    run = built(f"local=sgd {words}")

    def window(key, batches, samples):
        params, state = run.problem.model.init(key)
        start = params, run.method.local.init(params), state, run.method.optimizer.worker.init(params)
        return Worker(run).compute_window(*start, batches, key, Resident(samples, {}))

    devices = Devices(run)
    samples = jax.tree.map(lambda leaf: np.asarray(leaf[:4]), run.problem.dataset.train)
    return for_cuda(devices.pinned(window), devices.spread(jax.random.key(0)), Itinerary(run, 0).next(), samples)


@pytest.mark.parametrize(
    ("words", "operation"),
    [
        ("model.hidden=[512,512] model.norm=whitening local=muon", "dot_general"),
        ("model=resnet model.norm=batch model.precision=bf16", "convolution"),
        ("model=cnn launcher.devices_per_worker=2 model.sharding=fsdp", "convolution"),
        (f"{GPT} launcher.devices_per_worker=2 model.sharding=pipeline micro_batch_size=2", "collective_permute"),
    ],
)
def test_the_local_steps_of_models(there, words, operation):
    text = there(of_window, words)
    assert f"stablehlo.{operation}" in text
    assert ("optimization_barrier" in text) == ("gpt" in words), "of `fusion.activate`, and of no rewrite for CPUs"
    assert "lapack" not in text


MODULE = """
from torch import nn


def net():
    attention = nn.TransformerEncoderLayer(9, 1, 4, batch_first=True)
    features = nn.Conv2d(1, 2, 3), nn.BatchNorm2d(2), nn.MaxPool2d(2), nn.Flatten(2)
    return nn.Sequential(*features, attention, nn.Flatten(), nn.Linear(18, 10))
"""


def test_the_local_steps_of_a_pytorch_model(there, tmp_path):
    pytest.importorskip("torch")
    (tmp_path / "net.py").write_text(MODULE)
    text = there(of_window, f"model={tmp_path}/net.py:net")
    assert "stablehlo.convolution" in text, "a CPU multiplies slices instead"
    assert "optimization_barrier" not in text


def of_rules(group, beside):
    from distopt.schema.choices import descriptions
    from distopt.training.pipeline.trial import exchange

    found = {}
    for name in descriptions(group):
        run = built(f"model=logistic workers=8 {beside} {group}={name}")
        found[name] = for_cuda(
            lambda p, run=run: exchange(run.method.optimizer, p, run.workers), run.problem.model.initial[0]
        )
    return found


@pytest.mark.parametrize(
    ("group", "beside"), [("optimizer", ""), ("compression", "optimizer=diloco"), ("fold", "optimizer=diloco")]
)
def test_the_exchanges_of_all_packaged_methods(there, group, beside):
    found = there(of_rules, group, beside)
    assert len(found) > 1
    assert [name for name, text in found.items() if "lapack" in text] == []


def of_all_reduce():
    from distopt.launchers.ray.modes.allreduce.programs import AXIS, total

    mesh, every = jax.sharding.Mesh(jax.devices(), AXIS), jax.sharding.PartitionSpec()
    add = partial(total, gathered=(False, True))
    program = jax.shard_map(add, mesh=mesh, in_specs=every, out_specs=every, check_vma=False)
    return for_cuda(program, ((np.ones(3), np.ones(3)), 1))


def test_the_collectives_of_workers(there):
    text = there(of_all_reduce)
    assert "all_reduce" in text
    assert "all_gather" in text


def of_clients():
    from distopt.launchers.ray.modes.allreduce import programs
    from distopt.launchers.ray.modes.gossip.client import make_mixer
    from distopt.launchers.ray.modes.shards.client import measure_norm
    from distopt.training.plan.shapes import shapes

    run, gossip = (built(f"model=logistic workers=2 optimizer={name}") for name in ("diloco", "sgp"))
    rules, who, message = run.method.optimizer, np.arange(2), shapes(gossip).message

    def exchange(center, commit):
        known = center, rules.server.init(center, 2), commit
        update = programs.apply_summed(rules, programs.gathered_leaves(commit, every=False), *known, who, who + 1)
        return update, programs.own_commit(rules, *known), programs.own_norm(*known), measure_norm(run, commit)

    mixing, weights = make_mixer(gossip.method.optimizer.peers, shapes(gossip)), np.full(2, 0.5, np.float32)
    return for_cuda(exchange, *shapes(run)[:2]), for_cuda(lambda own: mixing(own, [own], weights), message)


def test_what_ray_workers_compute_without_a_single_server(there):
    for text in there(of_clients):
        assert "stablehlo.multiply" in text
        assert "custom_call" not in text
