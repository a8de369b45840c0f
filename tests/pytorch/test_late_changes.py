"""What a module changes late lasts for each worker, or ends the run with its name; it is never lost silently."""

import jax
import numpy as np
import optax
import pytest
import torch
import yaml
from safetensors.numpy import load_file

import distopt
from distopt import cli
from distopt.config import compose, validate
from distopt.datasets.sampler import Sampler
from distopt.errors import ConfigError
from distopt.migrations.checkpoints import UPGRADED
from distopt.optimizers.parts.carried import Held, carrying
from distopt.optimizers.parts.written import apply_carried_writes
from distopt.optimizers.synchronous import synchronous
from distopt.pytorch import side_effects
from distopt.pytorch.converted import Inputs
from distopt.pytorch.modules import Wrapped
from distopt.rules import Commits, Statistic
from distopt.rules.unused import USED_ZERO, OptionalParams, skip_unused
from distopt.runs import checkpoints
from distopt.settings import changed
from distopt.system.late_changes import LateChangeError
from distopt.training.building import build
from distopt.training.pipeline.trial import trial_commit
from distopt.trees import repeated
from tests.marks import threads
from tests.pytorch import dynamic, late
from tests.pytorch.eager import EAGER, split_weights


def list_overrides(model, more=""):
    return f"launcher=sim model={late.__name__}:{model} dataset={dynamic.__name__}:points batch_size=8 {EAGER} {more}"


def build_late(model, more="", room=()):
    return build(changed(validate(compose(list_overrides(model, more))), {"adapter.late_changes": list(room)}))


def take_steps(experiment, count, size=8):
    """Return the state after some forward passes in training mode."""
    converted, (params, state) = experiment.problem.model.backend.portable, split_weights(experiment)
    executor = converted.load(converted.frozen, 1)
    for step in range(count):
        inputs = Inputs(params, state, experiment.problem.dataset.train[0][:size], np.array([0, step], np.uint32))
        _, state, _ = executor.forward("train", inputs)
    return state


@pytest.mark.parametrize(
    ("how", "change"),
    [
        ("unfreezes", "2.bias:toggled"),
        ("freezes", "0.bias:toggled"),
        ("writes", "0.weight:changed"),
        ("writes_frozen", "2.bias:changed"),
        ("writes_attribute", "gain:changed"),
    ],
)
def test_a_step_names_the_room_that_it_needs(how, change):
    experiment = build_late("Surprising", f"model.how={how}")
    assert take_steps(experiment, 20)["steps"] == 20
    with pytest.raises(LateChangeError) as raised:
        take_steps(experiment, 21)
    assert raised.value.changes[0] == change
    assert take_steps(build_late("Surprising", f"model.how={how}", room=[change]), 22)["steps"] == 22


@pytest.mark.parametrize(
    ("how", "told"), [("switches", "changes phase, and reads it later"), ("builds", "builds extra")]
)
def test_a_change_for_which_there_can_be_no_room_fails_in_its_step(how, told):
    with pytest.raises(ValueError, match=f"{told}.*conversion_check=warn"):
        take_steps(build_late("Surprising", f"model.how={how}"), 21)


@pytest.mark.slow
def test_it_ends_the_run_unless_the_user_accepts_it(tmp_path, capsys):
    overrides = list_overrides("Surprising", "model.how=switches workers=1 steps=24 evaluate.points=1")
    failed = distopt.run(overrides, output=tmp_path)
    assert failed.status == "failed"
    assert "changes phase" in failed.info["reason"]
    assert distopt.run(f"{overrides} conversion_check=warn", output=tmp_path).status == "done"
    assert capsys.readouterr().err.count("warning: in a training step the module changes phase") == 1


def test_state_that_commits_do_not_carry_may_change_only_if_evaluation_ignores_it():
    assert take_steps(build_late("Outlying", "model.is_read=false"), 2, size=5)["shift"][0] == 2
    experiment = build_late("Outlying", "model.is_read=true")
    assert experiment.method.optimizer.carried is None, "constant buffers are not sent"
    with pytest.raises(ValueError, match="changes shift, which evaluations would not get"):
        take_steps(experiment, 1, size=5)
    experiment = build_late("Outlying", "model.is_read=true", room=["shift:learnt"])
    assert take_steps(experiment, 1, size=5)["shift"][0] == 1
    assert [statistic.name for statistic in experiment.method.optimizer.statistics] == ["shift"]


@pytest.mark.parametrize(("where", "told"), [("class", "Hiding.calls"), ("closure", "calls"), ("helper", "CALLS")])
def test_a_count_outside_the_module_prevents_a_conversion(where, told):
    wrapped = Wrapped(late.Hiding(where), late.Hiding.__call__)
    assert f"changes `{told}`" in side_effects.find_obstacle(wrapped, np.ones((2, 6), np.float32), training=True)


@pytest.mark.slow
@pytest.mark.parametrize("launcher", ["sim", threads("ray")])
def test_workers_unfreeze_at_their_own_steps_and_the_run_replays(launcher, tmp_path, capsys):
    more = f"launcher={launcher} optimizer=averaging optimizer.window=6 workers=2 evaluate.points=1 local=adamw"
    initial = build_late("Unfreezing").problem.model.backend.portable.frozen["0.weight"]
    before, after = (distopt.run(list_overrides("Unfreezing", f"{more} steps={n}"), output=tmp_path) for n in (18, 24))
    assert "0.weight" not in before.params
    assert (after.status, len(after.info["resumed"]), after.commits["steps"].sum()) == ("done", 1, 48)
    assert {*tmp_path.iterdir()} == {before.folder, after.folder}
    assert np.abs(after.params["0.weight"] - initial).max() > 1e-3
    assert cli.main(["replay", str(after.folder)]) == 0
    assert "identical" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize(
    "method", ["optimizer=downpour", "optimizer=dpsgd", threads("optimizer=synchronous launcher=ray")]
)
def test_a_constraint_holds_with_several_workers(method, tmp_path):
    more = f"{method} workers=3 steps=90 local=sgd local.learning_rate=0.1 evaluate.points=1"
    run = distopt.run(list_overrides("Renorming", more), output=tmp_path)
    assert 0.85 < np.linalg.norm(run.params["2.weight"], axis=1).max() < 1.0


@pytest.mark.slow
def test_the_mean_of_the_workers_keeps_a_constant_exact(tmp_path):
    run = distopt.run(list_overrides("Refreshing", "workers=3 steps=13 evaluate.points=1"), output=tmp_path)
    exported = load_file(run.export())
    assert (exported["salt"], exported["seen"]) == (2**30 + 1, 13)


@pytest.mark.slow
def test_a_stale_write_counts_less():
    initial = Statistic("w:written", "float32", (), np.float32(0).tobytes())
    rules = apply_carried_writes(carrying(synchronous(local=optax.sgd(0.0)), (initial,), each=False))
    center = {"w": np.float32(10)}
    message = repeated(trial_commit(rules, center)[0], 2)._replace(statistics={initial.name: np.float32([-2, -8])})
    commits = Commits(np.arange(2), np.array([0, 3]), message, repeated(center, 2), np.ones(2, int))
    assert rules.server.update(commits, rules.server.init(center, 2), center).center["w"] == 10 - (2 + 8 / 4) / 2


@pytest.mark.slow
def test_compression_leaves_only_the_unused_parameters_alone(tmp_path):
    more = "optimizer=synchronous compression=topk local=adamw local.weight_decay=0.1 workers=2 steps=4"
    experiment = build_late("Probing", more)
    assert experiment.optional_params.names == ("0.weight", "0.bias")
    run = distopt.run(list_overrides("Probing", more), output=tmp_path)
    for name, initial in experiment.problem.weights.items():
        assert (run.params[name] == initial).all() == name.startswith("0."), name


@pytest.mark.parametrize(("model", "told"), [("Renorming", "changes 2.weight"), ("Probing", "shrink 0.weight")])
def test_a_server_without_names_is_refused(model, told):
    with pytest.raises(ConfigError, match=f"{told}.*launcher.servers=1"):
        build_late(model, "launcher=ray launcher.servers=2 optimizer=synchronous local=adamw local.weight_decay=0.1")


@pytest.mark.slow
@pytest.mark.threads
def test_such_a_server_is_also_refused_for_a_late_change(tmp_path):
    more = "launcher=ray launcher.servers=2 workers=2 optimizer=synchronous steps=20"
    with pytest.raises(ConfigError, match=r"changes 0.weight.*launcher.servers=1"):
        distopt.run(list_overrides("Pruning", more), output=tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("method", ["optimizer=synchronous", "optimizer=sequential optimizer.window=10"])
def test_adam_counts_the_steps_of_an_unfrozen_layer_as_pytorch_does(method, tmp_path):
    more = f"{method} workers=1 steps=30 evaluate.points=1 local=adamw local.learning_rate=0.01 local.weight_decay=0.1"
    run, experiment = distopt.run(list_overrides("Unfreezing", more), output=tmp_path), build_late("Unfreezing", more)
    torch.manual_seed(0)
    model = late.Unfreezing()
    adam = torch.optim.AdamW(model.parameters(), 0.01, weight_decay=0.1)
    for rows in Sampler(experiment.problem.shards[0], 8, 0, 0).batches(0, 30):
        adam.zero_grad()
        x, y = (torch.tensor(part[rows]) for part in experiment.problem.dataset.train)
        dynamic.cross_entropy(model, (x, y.long())).backward()
        adam.step()
    for name, parameter in model.named_parameters():
        np.testing.assert_allclose(run.params[name], parameter.detach(), atol=1e-5, err_msg=name)


@pytest.mark.slow
def test_a_run_that_found_its_late_changes_in_advance_still_opens(tmp_path):
    more = "workers=1 steps=24 evaluate.points=1"
    run = distopt.run(list_overrides("Unfreezing", more), output=tmp_path)
    samples = np.ones((2, 6), np.float32)
    expected = run.predict_proba(samples)
    stored = yaml.safe_load((run.folder / "config.yaml").read_text())
    del stored["adapter"]["late_changes"]
    (run.folder / "config.yaml").write_text(yaml.safe_dump(stored))
    np.testing.assert_array_equal(distopt.load(run.folder, trust_code=True).predict_proba(samples), expected)
    continued = distopt.run(list_overrides("Unfreezing", f"{more} init_from={run.folder}"), output=tmp_path)
    assert continued.evals["loss"].iloc[0] < run.evals["loss"].iloc[0]


def test_an_earlier_checkpoint_gives_each_array_its_shared_count():
    like = {"local": optax.ScaleByAdamState({"0.bias": np.int32(0)}, {}, {})}
    assert checkpoints.unpack(like, {"local/count": np.array(7, np.int32)})["local"].count == {"0.bias": 7}


@pytest.mark.slow
def test_only_a_gradient_that_is_0_throughout_is_missing():
    gradient = {name: np.zeros(5000, np.float32) for name in ("unused", "used", "sparse")}
    gradient["used"][0], gradient["sparse"][1] = USED_ZERO, 1
    params = jax.tree.map(np.ones_like, gradient)
    method = skip_unused(optax.lion(1.0, weight_decay=0.5), OptionalParams(tuple(params)))
    updates, _ = method.update(gradient, method.init(params), params)
    assert {name: array[:2].tolist() for name, array in updates.items()} == {
        "unused": [0, 0],
        "used": [-0.5, -0.5],
        "sparse": [-0.5, -1.5],
    }


def test_an_earlier_checkpoint_gets_the_state_that_its_commits_did_not_carry():
    stored = {
        "server/heard": np.ones(2, bool),
        "server/latest/seen": np.ones(2),
        "begun/0/model/center": np.arange(3.0),
    }
    like = {"server": Held((), {"seen": np.zeros(2), "center": np.zeros((2, 3))}, np.zeros(2, bool))}
    held = checkpoints.unpack(like, stored | {UPGRADED: np.zeros(0)})["server"]
    assert (held.latest["center"].tolist(), held.latest["seen"].tolist()) == ([[0, 1, 2]] * 2, [1, 1])
