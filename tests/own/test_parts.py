"""Compressors, aggregation rules, attacks, topologies and schedules from a file are treated as optimizers are."""

import json
import re
import shutil
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pytest

import distopt
from distopt import plugins
from distopt.cli import main
from distopt.config import compose, validate
from distopt.errors import ConfigError, ResultsError
from distopt.launchers.workload import cluster, workload
from distopt.metrics.edges import edges
from distopt.runner.preparation import check
from distopt.runs import checkpoints, trust
from distopt.schema.choices import descriptions
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.training.building import build
from distopt.training.checks.properties import sends_codes
from scripts.tools.manual import DOCS, read
from tests.own.sources import SGD, center, edit

pytestmark = pytest.mark.slow

PARTS = re.search(r"^# parts\.py\n(.*?)^```", read(DOCS / "reference" / "extending.md"), re.MULTILINE | re.DOTALL)[1]
START, CURVATURES, RATE, WINDOW, ROUNDS, WORKERS = np.array([1.0, -2.0]), np.array([1.0, 3.0]), 0.01, 2, 4, 6
TASK = f"model=quadratic model.start=[1,-2] model.curvatures=[1,3] dataset=none {SGD} steps=8 optimizer.window=2"
TASK += f" workers={WORKERS} evaluate.points=1"
SIMULATED = f"{TASK} launcher=sim launcher.width=1"
SLOW_RAY = "ray steps=30 launcher.chaos={latency:0.02}"  # lasts long enough for a checkpoint
AVERAGED = "optimizer=diloco optimizer.learning_rate=1 optimizer.momentum=0"


def train_in_numpy(change=lambda delta: delta, factor=lambda step: 1):
    """Local SGD of equal workers, whose mean update is `change` of the true one."""
    x = START
    for first in range(0, WINDOW * ROUNDS, WINDOW):
        shrink = np.prod([1 - RATE * factor(step) * CURVATURES for step in range(first, first + WINDOW)], axis=0)
        x = x + change(x * shrink - x)
    return x


def ternary(delta):
    return abs(delta).mean() * np.sign(delta) * (abs(delta) > 0.7 * abs(delta).mean())


class Kind(NamedTuple):
    factory: str
    needs: str  # overrides
    setting: str  # its default, as the file has it
    other: str  # another value
    center: np.ndarray
    line: str  # in a function that the factory returns or calls


KINDS = {
    "compression": Kind(
        "ternary",
        f"{AVERAGED} compression.error_feedback=false",
        "threshold=0.7",
        "0.1",
        train_in_numpy(ternary),
        "jnp.mean(abs(x))",
    ),
    "fold": Kind(
        "clamped_mean", AVERAGED, "bound=0.1", "0.01", train_in_numpy(lambda d: d.clip(-0.1, 0.1)), "jnp.clip(m,"
    ),
    "attack": Kind(
        "shifted", f"{AVERAGED} attack.attackers=2", "offset=0.5", "0.1", train_in_numpy(lambda d: d + 1 / 6), "m + off"
    ),
    "topology": Kind("chords", "optimizer=dpsgd", "hop=2", "3", train_in_numpy(), "np.arange(workers)"),
    "schedule": Kind(
        "polynomial", AVERAGED, "power=2.0", "0.5", train_in_numpy(factor=lambda s: (1 - s / 8) ** 2), "now / length"
    ),
}
each_kind = pytest.mark.parametrize("group", KINDS)


@pytest.fixture(autouse=True)
def parts(project):
    Path("parts.py").write_text(PARTS)


def choose(group):
    return f"{KINDS[group].needs} {group}=./parts.py"


def build_checked(*overrides):
    experiment = build(validate(compose(" ".join(overrides))))
    check([experiment])
    return experiment


def outcome(run):
    return center(run).tobytes(), run.summary["bytes_up"]


@each_kind
def test_a_part_computes_its_equations_and_an_edit_counts_as_its_setting_does(project, group):
    kind = KINDS[group]
    key = kind.setting.partition("=")[0]
    default = distopt.run(SIMULATED, choose(group))
    assert default.config[group]["name"] == f"{project}/parts.py:{kind.factory}"
    np.testing.assert_allclose(center(default), kind.center, rtol=1e-5)
    changed = distopt.run(SIMULATED, choose(group), f"{group}.{key}={kind.other}")
    assert outcome(changed) != outcome(default)
    before, after = PARTS.split(kind.setting)
    Path("parts.py").write_text(before + kind.setting + after.replace(key, kind.other))
    edited = distopt.run(SIMULATED, choose(group))
    assert edited.config[group] == default.config[group]
    assert edited.info["code"] != default.info["code"]
    np.testing.assert_allclose(center(edited), center(changed), rtol=1e-5)
    assert edited.summary["bytes_up"] == changed.summary["bytes_up"]


@pytest.mark.parametrize("launcher", ["sim", pytest.param(SLOW_RAY, marks=pytest.mark.threads)])
@each_kind
def test_a_run_resumes_and_replays_from_its_copy_if_that_is_trusted(group, launcher, capsys):
    run = distopt.run(TASK, choose(group), f"launcher={launcher} checkpoint.every=1 name=one")
    expected = outcome(run)
    Path("parts.py").unlink()
    (run.folder / "summary.json").unlink()
    checkpoints.forget(run.folder, after=min(int(file.stem) for file in run.folder.glob("checkpoints/*.json")))
    resumed = distopt.run(f"resume='{run.folder}'")
    assert resumed.info["resumed"]
    assert outcome(resumed) == expected
    foreign = shutil.copytree(run.folder, "foreign")
    Path(foreign, trust.SIGNATURE).unlink()
    assert main(["replay", foreign]) == 1
    assert f"arbitrary code through {group}.name=" in capsys.readouterr().err
    assert main(["replay", foreign, "--trust-code"]) == 0


@pytest.mark.ray
@pytest.mark.parametrize("groups", [("compression", "schedule"), ("fold", "attack"), ("topology",)])
def test_real_workers_get_the_code(groups):
    overrides = [choose(group) for group in groups]
    real = distopt.run(TASK, *overrides, "launcher.workers_per_actor=3")
    np.testing.assert_allclose(center(real), center(distopt.run(SIMULATED, *overrides)), rtol=1e-5)


@each_kind
def test_tune_searches_what_a_part_declares(group):
    kind = KINDS[group]
    key = kind.setting.partition("=")[0]
    edit("parts.py", f"def {kind.factory}", f"import distopt\n@distopt.tunable({key}=(1, 3))\ndef {kind.factory}")
    (contender,) = build_contenders(Overrides.parse(f"{SIMULATED} {choose(group)}".split()), None)
    assert contender.space[f"{group}.{key}"][:2] == (1, 3)
    assert "tune" not in validate(contender.config())[group]


@each_kind
def test_a_function_or_a_file_with_several_is_named_as_an_optimizer_is(project, group):
    factory = plugins.find(group, f"parts.py:{KINDS[group].factory}")
    chosen = distopt.config.python.command([SIMULATED, KINDS[group].needs, {group: factory}]).words
    assert validate(compose(chosen))[group]["name"] == f"__main__:{factory.__name__}"
    with pytest.raises(ConfigError, match=rf"{group}\.nonsense: no such key"):
        compose(f"{group}=parts.py {group}.nonsense=1")
    with pytest.raises(ConfigError, match=rf"{group}=.*parts\.py:absent: the file has no absent; it defines ternary"):
        compose(f"{group}=parts.py:absent")


@each_kind
def test_a_fault_is_blamed_on_the_part_with_its_line(group):
    line = PARTS[: PARTS.index(KINDS[group].line)].count("\n") + 1
    edit("parts.py", KINDS[group].line, f"undefined + {KINDS[group].line}")
    with pytest.raises(ConfigError, match=rf"^{group}=parts:{KINDS[group].factory}\b.*\(line {line} of parts\.py\)"):
        build_checked(SIMULATED, choose(group))
    Path("parts.py").write_text("def nothing():\n    return 3\n")
    with pytest.raises(ConfigError, match=rf"^{group}=parts:nothing\b.*the factory returns int, no "):
        build_checked(SIMULATED, choose(group))


@pytest.mark.parametrize(
    ("group", "old", "new", "told"),
    [
        ("compression", "quantize, message), memory", "quantize, message), 1, 2", r"must return \(code, memory\)"),
        (
            "compression",
            ".astype(x.dtype), like",
            ".astype(x.dtype).ravel()[:1], like",
            r"change the message: .*\(1,\)",
        ),
        ("fold", ".mean(axis=0)", "", r"change the message: x is float32\(6, 2\) instead of float32\(2,\)"),
        ("attack", "m + offset", "m[0]", "change the messages"),
        ("schedule", "** power", "** jnp.ones(2)", "must return one number"),
        ("topology", '"chords", workers', '"chords", 7', "it has 7 workers"),
    ],
)
def test_a_wrong_result_is_refused_before_training(group, old, new, told):
    edit("parts.py", old, new)
    with pytest.raises(ConfigError, match=rf"^{group}=parts:.*{told}"):
        build_checked(SIMULATED, choose(group))


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        ("lambda t: np.ones((6, 6))", "array of booleans"),
        ("lambda t: np.ones((6, 6), bool)", "hears itself"),
        ("lambda t: np.eye(6, k=1, dtype=bool)", "one direction only"),
        ("lambda t: np.tri(6, k=-1, dtype=bool) & (t > 0), True, None", "more others than any in round 0"),
    ],
)
def test_graphs_that_cannot_be_mixed_are_refused(arguments, told):
    graph = f"import numpy as np, distopt.topologies as g\ndef graph():\n    return g.Topology('g', 6, {arguments})"
    Path("graph.py").write_text(graph)
    with pytest.raises(ConfigError, match=told):
        validate(compose(f"{SIMULATED} optimizer=dpsgd topology=graph.py"))


def test_tables_name_a_part_without_its_folder():
    runs = [distopt.run(SIMULATED, AVERAGED, f"schedule={name}") for name in ("constant", "parts.py")]
    assert "schedule=parts.py:polynomial" in distopt.compare(runs).to_string()


def test_a_compressor_can_be_the_encoder_of_another(project):
    nested = "compression=both compression@compression.commits=parts.py compression@compression.replies=parts.py"
    experiment = build_checked(SIMULATED, AVERAGED, nested, "compression.replies.threshold=0.2")
    assert plugins.named(experiment.config).keys() == {"compression.commits.name", "compression.replies.name"}
    assert experiment.config["compression"]["commits"]["threshold"] == 0.7
    assert (workload(experiment).bytes_up, workload(experiment).bytes_down) == (4 + 2 + 1, 4 + 2)


def test_a_report_reads_the_graph_from_the_run_and_not_from_code():
    run = distopt.run(SIMULATED, choose("topology"))
    shutil.rmtree(run.folder / "code")
    Path("parts.py").unlink()
    run = distopt.load(run.folder)
    sent = edges(run.commits, run.peering)
    assert set((sent["receiver"] - sent["sender"]) % WORKERS) == {1, 2, 4, 5}
    assert sent["bytes"].sum() == run.summary["bytes_up"] == ROUNDS * WORKERS * 4 * 8

    def load_with(graphs):
        info = run.info | {"peering": run.info["peering"] | {"graphs": graphs}}
        (run.folder / "run.json").write_text(json.dumps(info))
        return distopt.load(run.folder)

    assert load_with(None).peering is None
    sound = run.info["peering"]["graphs"]
    for damaged in (5, {}, *(sound | {"rounds": rounds} for rounds in ([], [[[0, 6]]], [[[0, -1]]], [[1]], "ab"))):
        with pytest.raises(ResultsError, match=r"run\.json: its topology cannot be read"):
            _ = load_with(damaged).peering


SPARSE = """
import jax
from distopt.optimizers.parts import adopt_center, stateless
from distopt.rules import BARRIER, DistributedOptimizer, ServerRule, Update, WorkerRule


def sparse(*, declared=None):
    def commit(window, state):
        delta = window.end["x"] - window.start["x"] + 0.1 * jax.random.normal(window.key, (2,))
        index = abs(delta).argmax()
        return (index, delta[index]), state

    def update(commits, state, center):
        index, value = commits.message
        return Update({"x": center["x"].at[index].add(value / len(index))}, state)

    server = ServerRule(stateless, update).declare(mean_only=declared)
    return DistributedOptimizer(WorkerRule(commit, adopt_center), server, BARRIER)
"""


@pytest.mark.parametrize("declared", ["null", "true", "false"])
def test_indices_and_values_are_charged_as_all_gathered(declared):
    Path("sparse.py").write_text(SPARSE)
    run = distopt.run(SIMULATED, f"optimizer=sparse.py optimizer.declared={declared} launcher.exchange=allreduce")
    assert set(run.commits["bytes_down"]) == {(WORKERS - 1) * 8}


@pytest.mark.ray
def test_real_workers_all_gather_indices_and_values():
    Path("sparse.py").write_text(SPARSE)
    settings = "optimizer=sparse.py workers=2 steps=40 launcher.exchange=allreduce"
    real = distopt.run(TASK, settings)
    assert not [warning for warning in real.info["warnings"] if "mean_only" in warning]
    np.testing.assert_allclose(center(real), center(distopt.run(SIMULATED, settings)), rtol=1e-5)


def test_packaged_optimizers_with_a_barrier_send_no_codes():
    experiments = {
        name: build(validate(compose(f"{SIMULATED} workers=8 optimizer={name}"))) for name in descriptions("optimizer")
    }
    served = {
        name: it for name, it in experiments.items() if it.mode == "server" and it.method.optimizer.synchrony.barrier(8)
    }
    assert [name for name, experiment in served.items() if sends_codes(experiment)] == []


HALVED = """
import jax
from distopt.optimizers.compression import Compressor


def halved(*, summable=True):
    encode = lambda z, memory, key: (jax.tree.map(lambda x: x.astype("bfloat16"), z), memory)
    return Compressor(encode, lambda code, like: jax.tree.map(lambda c: c.astype("float32"), code), summable=summable)
"""


@pytest.mark.parametrize("exchange", ["launcher.exchange=allreduce", "cluster.network.collective=tree"])
def test_codes_are_summed_only_if_they_are_declared_and_found_to_add_up(exchange):
    Path("halved.py").write_text(HALVED)
    chosen = f"{SIMULATED} {AVERAGED} {exchange}"
    assert not cluster(build_checked(chosen, "compression=halved.py")).collective.gathers
    assert cluster(build_checked(chosen, "compression=halved.py compression.summable=false")).collective.gathers
    assert cluster(build_checked(chosen, "compression=parts.py")).collective.gathers
    edit("parts.py", "Compressor(encode, decode)", "Compressor(encode, decode, summable=True)")
    with pytest.raises(ConfigError, match="compression=parts:ternary do not add up to a code of their sum; leave out"):
        build_checked(chosen, "compression=parts.py launcher.exchange=allreduce")
