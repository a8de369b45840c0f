"""Which number of workers an asynchronous rule gets when clients are sampled."""

import jax.numpy as jnp
import pytest

from distopt.config import compose, validate
from distopt.schema.choices import descriptions
from distopt.training.checks.warnings import warnings_of
from distopt.training.pipeline.stages import unwrapped
from distopt.training.pipeline.visits import guess_per_client, reads_worker_count
from distopt.training.spec.resolve import resolve
from tests.absences.tools import build_task

pytestmark = pytest.mark.slow

RULE = """
import jax.numpy as jnp
from distopt.optimizers.parts import DELTA
from distopt.rules import DistributedOptimizer, ServerRule, Update
def rule():
    server = ServerRule(lambda center, n: (jnp.float32(n), jnp.zeros({rows})), lambda _, state, c: Update(c, state))
    return DistributedOptimizer(DELTA, server, per_client={declared})
"""
PARAMS = {"x": jnp.ones(4)}


@pytest.mark.parametrize(("rows", "declared", "workers"), [("n", None, 8), (1, None, 2), ("n", False, 2), (1, True, 8)])
def test_a_declaration_decides_and_a_guess_is_printed(tmp_path, rows, declared, workers):
    (path := tmp_path / "counting.py").write_text(RULE.format(rows=rows, declared=declared))
    experiment = build_task(f"optimizer={path}:rule workers=8 clients.share=0.25")
    assert experiment.method.optimizer.server.init(PARAMS, 2).rule[0] == workers
    assert any(f"init gets workers={workers}," in warning for warning in warnings_of(experiment)) == (declared is None)


def test_every_packaged_rule_that_reads_the_number_declares_its_state():
    for name in descriptions("optimizer"):
        rules = unwrapped(resolve(validate(compose([f"optimizer={name}"]))).recipe)
        can_sample = not (rules.peers or rules.above or rules.worker.steps.passes)
        if can_sample and reads_worker_count(rules.server, PARAMS):
            assert rules.per_client is guess_per_client(rules.server, PARAMS), name


DERIVED = """
import jax.numpy as jnp
from distopt.optimizers.dynsgd import dynsgd
from distopt.rules import ServerRule, Update
def rule():
    server = ServerRule(lambda center, n: jnp.zeros(n), lambda _, state, center: Update(center, state))
    return dynsgd()._replace(server=server)
"""


def test_a_replaced_server_inherits_no_declaration(tmp_path):
    (path := tmp_path / "derived.py").write_text(DERIVED)
    experiment = build_task(f"optimizer={path}:rule workers=8 clients.share=0.25")
    assert experiment.method.optimizer.server.init(PARAMS, 2).rule.shape == (8,)


def test_a_packaged_declaration_outlasts_the_wrappers_of_a_run():
    experiment = build_task("optimizer=dynsgd workers=8 clients.share=0.25 evaluate.average=ema")
    assert experiment.method.optimizer.visits.rules.per_client is False
