"""One tuned worker with all the data and no communication: the unit of every speed-up."""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from omegaconf import OmegaConf
from rich.console import Console

from distopt.advice.search import ladder
from distopt.advice.search.ladder import Bounds, Known, Rung
from distopt.advice.search.plan import Plan
from distopt.analysis.goal import Score
from distopt.analysis.names import ONE_WORKER_LABEL
from distopt.analysis.tuning.tuned import Tuned
from distopt.config import validate
from distopt.config.request import reset_groups
from distopt.schema.choices import packaged
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import Contender, build_contenders
from distopt.search.tuning.economy import count_steps
from distopt.search.tuning.refine import RATE
from distopt.search.tuning.search import Search, Task
from distopt.search.tuning.starts import WINDOW
from distopt.training.checks.runnable import require_runnable

LABEL = ONE_WORKER_LABEL
SEQUENTIAL = Overrides({"optimizer": "sequential"})
#: the choices with which a run is not distributed, and the sections of settings that only distributed runs have
CHOICES = {**SEQUENTIAL, "topology": "none", "compression": "none", "fold": "mean", "attack": "none"}
SECTIONS = ("fragments", "quorum", "clients")
RESOLUTION = 8  # windows within the steps of the fastest method; a window only sets how often a run can be evaluated
FINAL_RESOLUTION = 50  # windows within its own steps to the target, in the final runs
UNGUIDED = 500  # windows in the budget, if no method has reached the target


class Baseline(NamedTuple):
    """How long one worker takes. It is trained on the ideal cluster, and its steps are timed for the user's."""

    setting: Overrides
    scores: tuple[Score, ...]  # of its final runs; if the search missed the target, of the best trial
    window: int
    budget: int  # steps
    step_s: float
    start_s: float
    samples: int  # of all its runs

    def compute_seconds(self, updates: float) -> float:
        """Return the time of an update by its number."""
        return self.start_s + max(updates, 1) * self.window * self.step_s

    @property
    def times(self) -> list[float]:
        """The time to the target of each run; infinite for a miss."""
        return [self.compute_seconds(run.updates) if run.ending == "scored" else np.inf for run in self.scores]

    @property
    def seconds(self) -> float:
        """The median of `times`."""
        return float(np.median(self.times))

    @property
    def tuned(self) -> Tuned:
        """It as a contender on the user's cluster. Its scores name no runs, since those have another clock."""
        pairs = zip(self.scores, self.times, strict=True)
        final = tuple(score._replace(value=time_s, time_s=np.nan, folder=None) for score, time_s in pairs)
        return Tuned(LABEL, 0, chosen=self.setting, final=final, samples=self.samples)

    @property
    def budget_s(self) -> float:
        """The time of its whole budget."""
        return self.compute_seconds(self.budget / self.window)


def measure_baseline(
    plan: Plan, ladders: Mapping[str, Sequence[Rung]], seeds: range, until: float, console: Console
) -> Baseline:
    """Search the learning rate of one worker, from that of the fastest method, and run the best on the final seeds.

    Raises:
        ConfigError: one worker cannot train with the question's settings, or lacks its metric.
    """
    method, lead = _find_fastest(plan, ladders)
    budget = _count_budget(plan, ladders)
    window = max(1, int(lead.updates * lead.window) // RESOLUTION if lead else budget // UNGUIDED)
    window = min(window, max(1, budget // RESOLUTION))
    contender = build_contender(method, lead, budget)
    require_runnable(plan.build(validate(contender.config(plan.goal.stop))))
    if lead and (rate := OmegaConf.select(method.config(lead.setting), RATE)) is not None:
        lead = lead._replace(setting=lead.setting.merge({RATE: rate}))  # also if the user has fixed it
    task = Task(contender, plan.question.settings, plan.goal)
    rung = ladder.climb(task, window, Known((), lead, ()), Bounds(until), console)
    scores, samples = rung.runs, rung.samples
    if rung.scores:
        window = max(1, int(rung.updates * window) // FINAL_RESOLUTION)
        setting = rung.setting.merge({WINDOW: window}, ladder.evaluations(rung.scores[0].value / ladder.EARLY))
        first = seeds.start - plan.experiment.seed
        scores = Search(task, console).measure([setting], first, len(seeds), "validation")[0].scores
        samples += sum(run.samples for run in scores)
    cluster = next(iter(plan.timings.values())).model
    shown = SEQUENTIAL.merge(contender.overrides.select("local").without("local.on_pull"), rung.setting.without(WINDOW))
    return Baseline(shown, scores, window, budget, cluster.mean_step_s, cluster.start_s, samples)


def _find_fastest(plan: Plan, ladders: Mapping[str, Sequence[Rung]]) -> tuple[Contender, Rung | None]:
    """Return the method and rung that take the least time on the ideal cluster; without any, the first method."""
    reached = [(plan.ideal[label], rung) for label, rungs in ladders.items() for rung in rungs if rung.scores]
    if not reached:
        return next(iter(plan.ideal.values())), None
    return min(reached, key=lambda pair: np.mean([run.value for run in pair[1].scores]))


def _count_budget(plan: Plan, ladders: Mapping[str, Sequence[Rung]]) -> int:
    """Return the steps of all workers of a distributed run together; if updates end it, at the longest window."""
    experiment = plan.experiment
    longest = max((rung.window for rungs in ladders.values() for rung in rungs), default=experiment.budget.window)
    return count_steps(experiment) or int(experiment.config["stop"]["updates"] * experiment.workers * longest)


def build_contender(method: Contender, lead: Rung | None, steps: int) -> Contender:
    """Return one worker with a method's problem and inner optimizer, and the default one unless the user chose."""
    given = method.overrides.without("local") if method.variants else method.overrides  # the user has chosen none
    overrides = given.merge(lead.setting.without("local") if lead else {})
    chosen = overrides.select("local") or any(key.startswith("local.") for key in method.given)
    overrides = _remove_distribution(overrides.without(RATE), method.folder)
    if lead and chosen:
        inherited = lead.setting.select("local").without(*method.momenta)  # which suit the batch of all workers
        overrides = overrides.merge({"local": overrides.get("local", lead.inner)}, inherited)
    budget = {"steps": steps, "tokens": None, "stop.updates": None}
    overrides = overrides.without(RATE).merge(budget, {"workers": 1, "local.on_pull": "keep"})
    (contender,) = build_contenders(overrides, method.folder)
    contender = contender._replace(label=LABEL)
    if lead is None or lead.inner == contender.config().local.name:
        return contender
    inner = Overrides({"local": lead.inner})
    (variant,) = build_contenders(overrides.merge(inner), method.folder)
    return contender.add_variant(variant, inner)


def _remove_distribution(overrides: Overrides, folder: str | None) -> Overrides:
    """Return overrides without all that concerns several workers, also if an experiment file sets it."""
    overrides = overrides.without(*CHOICES, *SECTIONS, "launcher.servers", "launcher.exchange", "launcher.devices")
    overrides = reset_groups(overrides, CHOICES, folder)
    defaults: Any = packaged("config")
    overrides = overrides.merge({f"{name}.{key}": value for name in SECTIONS for key, value in defaults[name].items()})
    if Contender(LABEL, overrides, {}, folder).config().dataset.get("partition", "iid") != "iid":
        return overrides.without("dataset.alpha").merge({"dataset.partition": "iid"})
    return overrides
