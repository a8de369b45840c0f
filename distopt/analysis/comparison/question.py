"""The question of a sweep: the `metric`, `target` and `cost` that its command or its experiment names."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from distopt.runs import commands
from distopt.runs.results import Run
from distopt.schema.costs import AXES, Axis


class Question(NamedTuple):
    """What runs are compared by. A metric without a target or a cost asks for final values."""

    metric: str | None = None
    target: float | None = None
    cost: Axis | None = None

    @classmethod
    def from_config(cls, config: Mapping[str, Any]) -> "Question":
        """Return the question of a run's configuration."""
        return cls(*map(config.get, cls._fields))

    @property
    def is_asked(self) -> bool:
        """Whether it names anything."""
        return self != NO_QUESTION

    @property
    def asks_final(self) -> bool:
        """Whether it asks for final values."""
        return self.metric is not None and self.target is None and self.cost is None


NO_QUESTION = Question()


def read_question(runs: Sequence[Run]) -> Question:
    """Return the latest question that was asked of some runs."""
    asked = [(time, question) for run in runs for time, question in _list_questions(run) if question.is_asked]
    return max(asked, key=lambda pair: pair[0])[1] if asked else NO_QUESTION


def record_question(question: Question, arguments: Sequence[str], runs: Sequence[Run]) -> None:
    """Tell a sweep's runs its question if they had finished under another, by adding its command to theirs."""
    if not question.is_asked:
        return
    words = [f"{key}={value}" for key, value in question._asdict().items() if value is not None]
    with commands.recording([*arguments, *(word for word in words if word not in arguments)]):
        for run in runs:
            if read_question([run]) != question:
                commands.record(run.folder)


def _list_questions(run: Run) -> Iterator[tuple[str, Question]]:
    """Yield each question with its time. A run's configuration never changes, so later sweeps record their command."""
    yield str(run.info.get("started", "")), Question.from_config(run.config)
    for command in commands.read_commands(run.folder)[1:]:
        given = dict(word.partition("=")[::2] for word in command.arguments if command.arguments[0] == "run")
        named = {key: given[key] for key in Question._fields if given.get(key, "null") != "null"}
        with suppress(ValueError):
            target = float(named["target"]) if "target" in named else None
            cost = next((axis for axis in AXES if axis == named.get("cost")), None)
            yield command.started, Question(named.get("metric"), target, cost)
