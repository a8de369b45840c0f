"""The metric that advice suggests for averaged weights exists."""

from types import SimpleNamespace

import pytest

from distopt.advice.search.answer import audit_scoring
from distopt.config import compose, validate
from distopt.training.building import outline


@pytest.mark.parametrize(
    "overrides", ["optimizer=fedavg evaluate.clients=true", "model=logistic model.l2=1 model.optimum=true"]
)
def test_an_average_is_suggested_for_the_metrics_that_have_one(overrides):
    plain, averaging = (outline(validate(compose(f"{overrides} evaluate.average={each}"))) for each in ("null", "ema"))
    recorded, suggested = {metric.name for metric in averaging.evaluation.metrics}, []
    for metric in plain.evaluation.metrics:
        plan = SimpleNamespace(goal=SimpleNamespace(metric=metric), experiment=plain)
        (note,) = audit_scoring(SimpleNamespace(plan=plan))
        suggested.append(f"metric=average_{metric.name} " in note.words)
        assert suggested[-1] == (f"average_{metric.name}" in recorded)
    assert set(suggested) == {True, False}
