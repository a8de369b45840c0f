"""Runs of one setting until its target, as the validations make them."""

from collections.abc import Sequence

from rich.console import Console

from distopt.advice.search import ladder
from distopt.advice.search.plan import Plan
from distopt.analysis.goal import Score
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.search import Search, Task


def rerun(plan: Plan, setting: Sequence[str], seeds: range, after: float) -> tuple[Score, ...]:
    """Return the scores of a setting that is pasted behind a question's overrides, evaluated from some time on."""
    overrides = plan.question.overrides.merge(
        {"output": plan.folder}, Overrides.parse(setting), ladder.evaluations(after)
    )
    search = Search(Task(Contender("pasted", overrides, {}), plan.question.settings, plan.goal), Console(quiet=True))
    return search.measure([NO_OVERRIDES], seeds.start, len(seeds), "validation")[0].scores
