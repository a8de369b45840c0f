"""An attack that its settings make harmless says so."""

import pytest

from distopt.training.checks.warnings import warnings_of
from tests.absences.tools import build_task

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("overrides", "remedy"),
    [
        ("optimizer=synchronous workers=10 attack=alie attack.attackers=2", "attack.deviations=1"),
        ("optimizer=synchronous workers=7 attack=alie attack.attackers=1", "attack.deviations=1"),
    ],
)
def test_the_remedy_of_the_warning_removes_it(overrides, remedy):
    def list_remedies(overrides):
        return [warning.partition("; set ")[2] for warning in warnings_of(build_task(overrides)) if "; set" in warning]

    assert list_remedies(overrides) == [remedy]
    assert list_remedies(f"{overrides} {remedy}") == []
