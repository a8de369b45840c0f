"""A law: in every wrapper and exchange mode, an own rule follows its equations or is refused before training."""

from contextlib import nullcontext
from pathlib import Path
from typing import get_args

import numpy as np
import pytest

import distopt
from distopt.errors import ConfigError
from distopt.rules.modes import ModeName
from distopt.training.checks.support import FEATURES
from tests.own.sources import center, edit

RULES = """\
import jax
import jax.numpy as jnp

from distopt.optimizers.parts import DELTA, additive, mean, zeros
from distopt.rules import ALL, BARRIER, Above, Adopted, DistributedOptimizer, Result, ServerRule, Steps
from distopt.rules import Synchrony, Update

each = jax.tree.map


def rules(local, *, part="steps", regions=False, overlap=0, bound=None):
    def update(commits, velocity, center):
        velocity = each(lambda v, d: 0.5 * v + d, velocity, mean(commits.message))
        if part == "layers":
            velocity = each(lambda v: v / jnp.linalg.norm(v), velocity)
        if part == "noise":
            velocity = each(lambda v: v + 0.001 * jax.random.normal(jax.random.key(0), v.shape), velocity)
        if part != "reply":
            return Update(each(jnp.add, center, velocity), velocity)
        replies = each(lambda v, pulled: v - 0.1 * pulled, velocity, commits.pulled)
        return Update(each(jnp.add, center, velocity), velocity, replies)

    def commit_smoothly(window, last):
        message = each(lambda end, start, m: end - start + 0.25 * m, window.end, window.start, last)
        return message, message

    def adopt_half(center, window, state):
        return each(lambda c, x: (c + x) / 2, center, window.end), state

    steps = Steps(
        correct=lambda g, x, start, state: each(lambda g, x, s: g + x - s, g, x, start),
        gradient=lambda step, state: step.gradient_at(each(lambda x: 0.9 * x, step.params)),
    )
    worker = {
        "steps": DELTA._replace(steps=steps, adopt=lambda center, window, state: (center, state)),
        "adopt": DELTA._replace(adopt=adopt_half),
        "reply": DELTA._replace(adopt=lambda step, window, state: (each(jnp.add, window.start, step), state)),
        "state": DELTA._replace(commit=commit_smoothly, init=zeros),
        "local": DELTA._replace(adopt=lambda c, window, state: (Adopted(c, zeros(window.local)), state)),
    }.get(part, DELTA)
    server = ServerRule(lambda center, workers: zeros(center), update).declare(mean_only=True)
    synchrony = Synchrony(ALL, 1 if regions else None, overlap=overlap, bound=bound)
    above = Above(DistributedOptimizer(DELTA, additive(fold=mean), BARRIER), 2, True) if regions else None
    if part == "local":
        return DistributedOptimizer(worker, server, synchrony, local, result=Result(lambda v: v), above=above)
    return DistributedOptimizer(worker, server, synchrony, above=above)
"""
PARTS = ("steps", "adopt", "reply", "state", "local")
CURVATURES, OPTIMA = np.array([[1, 2], [2, 1], [3, 4]]), np.array([[0, 1], [1, -2], [2, 3]])
TASK = "launcher=sim model=quadratics dataset=quadratics workers=3 batch_size=1 epochs=null steps=8 evaluate.points=1"
TASK += " local=momentum local.momentum=0.5 local.learning_rate=0.05 optimizer=rules.py:rules optimizer.window=2"
DATA = {"dataset.curvatures": CURVATURES.tolist(), "dataset.optima": OPTIMA.tolist()}
LOSSLESS = "compression@compression.replies=topk compression.commits.share=1 compression.replies.share=1"
#: by feature or mode, settings with which it is at work and yet changes no equation, and the parts that it refuses
NEUTRAL = {
    "server": [("", ())],
    "shards": [("launcher=ray launcher.servers=2", ("local",))],
    "allreduce": [("cluster.network.collective=ring", ())],
    "regions": [("optimizer.regions=true", ("reply", "local"))],
    "checkpoints": [("checkpoint.every=2 launcher.width=3", ())],
    "skipping": [("on_bad_commit=drop", ())],
    "compression": [("compression=ef21 compression.encoder.share=1", ()), (f"compression=both {LOSSLESS}", ())],
    "fragments": [("fragments.blend=1e-9", ("adopt", "reply", "local"))],
    "quorum": [("quorum.size=3", ())],
    "robust": [("fold=trimmed_mean fold.faulty=0", ())],
    "attack": [("attack=sign_flip attack.attackers=0", ())],
    "average": [("evaluate.average=ema", ())],
    "weighting": [("clients.weighting=samples", ())],
    "epochs": [("clients.epochs=2", ())],
    "clock": [("schedule=cosine schedule.final=1 schedule.warmup=0 schedule.clock=samples", ())],
}
WITHOUT_NEUTRAL = {
    "gossip": "its rules are no wrapped server rules",
    "replacement": "it acts only after a failure",
    "shrinking": "it acts only after a failure",
    "team": "it changes no rule",
    "statistics": "it needs a model with batch statistics",
    "sampling": "test_methods.py has its equations",
    "overlap": "it has its equations below",
}


@pytest.fixture(autouse=True)
def rules_file(project):
    Path("rules.py").write_text(RULES)


def follow_equations(part, overlap=0):
    """Return what is evaluated after four rounds of two steps; with an overlap, replies are adopted after the first."""
    x, start, momentum, message = np.zeros((4, 3, 2))
    server, velocity = np.zeros((2, 2))
    reply = None
    for step in range(8):
        if reply is not None and step % 2 == overlap:
            x = start = {"adopt": (reply + x) / 2, "reply": start + reply}.get(part, reply + 0 * x)
            momentum = momentum * (part != "local")
        gradient = CURVATURES * (0.9 * x - OPTIMA) + x - start if part == "steps" else CURVATURES * (x - OPTIMA)
        momentum = 0.5 * momentum + gradient
        x = x - 0.05 * momentum
        if step % 2:
            message = x - start + 0.25 * message * (part == "state")
            velocity = 0.5 * velocity + message.mean(axis=0)
            reply = velocity - 0.1 * server if part == "reply" else server + velocity
            server = server + velocity
            start = x if overlap else start
    return velocity if part == "local" else server


def train(part, settings):
    return distopt.run(TASK, DATA, f"optimizer.part={part}", settings)


def test_the_law_knows_every_feature_and_mode():
    assert sorted([*NEUTRAL, *WITHOUT_NEUTRAL]) == sorted([*FEATURES, *get_args(ModeName)])


@pytest.mark.slow
@pytest.mark.threads
@pytest.mark.parametrize(("settings", "refused"), [row for rows in NEUTRAL.values() for row in rows])
def test_a_rule_follows_its_equations_or_is_refused(settings, refused):
    for part in refused:
        with pytest.raises(ConfigError, match=r"fragment|region|center"):
            train(part, settings)
    assert not Path("results").exists()
    for part in sorted({*PARTS} - {*refused}):
        np.testing.assert_allclose(center(train(part, settings)), follow_equations(part), rtol=1e-4, err_msg=part)


@pytest.mark.slow
@pytest.mark.parametrize("part", PARTS)
def test_an_overlap_only_delays_the_adoption(part):
    np.testing.assert_allclose(center(train(part, "optimizer.overlap=1")), follow_equations(part, 1), rtol=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("part", "settings", "reason"),
    [
        ("state", "fragments.count=2", "unsent fragments"),
        ("steps", "optimizer.overlap=2", "Synchrony.overlap=2: a window has 2 steps"),
        ("steps", "optimizer.overlap=1 fragments.count=2", "would replace its own overlap"),
        ("steps", "optimizer.overlap=1 optimizer.regions=true", "Synchrony.overlap=1 .* regional servers"),
        ("steps", "optimizer.overlap=1 on_bad_commit=drop", "replies may be in flight"),
        ("reply", "optimizer.bound=1", "held back"),
    ],
)
def test_a_refusal_gives_its_reason(part, settings, reason):
    with pytest.raises(ConfigError, match=reason):
        train(part, settings)


@pytest.mark.slow
@pytest.mark.parametrize(
    "worker",
    ["DELTA._replace(steps=steps)", "DELTA._replace(commit=lambda w, s: (each(lambda x: w.rate * x, w.end), s))"],
)
def test_a_refusal_names_what_the_server_of_a_region_lacks(worker):
    edit("rules.py", "Above(DistributedOptimizer(DELTA", f"Above(DistributedOptimizer({worker}")
    with pytest.raises(ConfigError, match="a region only commits and adopts"):
        train("steps", "optimizer.regions=true")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("part", "blend", "differs"),
    [("layers", 0.5, True), ("noise", 0.5, False), ("noise", 0, False), ("steps", 0.5, False)],
)
def test_fragments_refuse_an_update_that_differs_on_a_flat_array(part, blend, differs):
    task = f"launcher=sim model=logistic steps=2 evaluate.points=1 optimizer=rules.py:rules optimizer.part={part}"
    with pytest.raises(ConfigError, match="one flat array") if differs else nullcontext():
        assert distopt.run(task, f"fragments.blend={blend}").finished


@pytest.mark.slow
def test_fragments_refuse_own_replies():
    task = "launcher=sim model=logistic steps=2 evaluate.points=1 optimizer=rules.py:rules optimizer.part=reply"
    with pytest.raises(ConfigError, match="replies of its own"):
        distopt.run(task, "fragments.blend=0.5")
