"""What measuring will take, found before any run: the goal, the windows of each method, and the cost."""

from collections.abc import Mapping
from functools import partial
from math import ceil
from pathlib import Path
from typing import NamedTuple

from distopt.advice.search import ladder
from distopt.advice.search.question import Question
from distopt.advice.search.timing import Build, Exchanges, Timing
from distopt.advice.search.window_search import count_window_runs
from distopt.analysis.goal import Goal
from distopt.config import validate
from distopt.config.request import reset_groups
from distopt.errors import ConfigError
from distopt.launchers import footprint
from distopt.runner.sweep import duration
from distopt.schema.cluster import ACCELERATORS, LEAST_STEP_S
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.economy import SHARE_PROGRAMS, choose_engine, count_steps
from distopt.search.tuning.workload import Entrants, build_workload
from distopt.system import gpus
from distopt.system.files import memory
from distopt.system.files.untrusted import in_words
from distopt.training import building
from distopt.training.checks.runnable import require_runnable
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.flops import product_rate, step_flops
from distopt.training.plan.loading import loaded
from distopt.training.plan.step_time import step_seconds, timed_step

FINALISTS = 3  # most promising methods, which run on the user's cluster
HEATS = 6  # typical number of runs that choose a finalist's setting
OVERHEAD_S = 0.5  # of a typical run beside its steps: compilation, evaluations and files
LONGEST_S = 6 * 3600  # of one run, beyond which a model is too large to search on, unless `minutes` allows it


class Plan(NamedTuple):
    """A question with a target, ready to be measured."""

    question: Question
    goal: Goal
    build: Build  # with the loaded data
    timings: Mapping[str, Timing]  # of each method's defaults on the user's cluster
    ideal: Mapping[str, Contender]  # each method on the cluster of the search
    windows: Mapping[str, list[int]]
    engine: Overrides = NO_OVERRIDES  # of every run

    @property
    def experiment(self) -> Experiment:
        """That of the first method."""
        return next(iter(self.timings.values())).experiment

    @property
    def folder(self) -> Path:
        """Where runs and results go."""
        return Path(self.experiment.config["output"])

    @property
    def cost(self) -> str:
        """An estimate of the runs and their time, in words."""
        settings, searched = self.question.settings, sum(map(len, self.windows.values()))
        runs = (searched + 1) * (count_window_runs(settings) + 1)
        runs += min(FINALISTS, len(self.windows)) * (HEATS + settings.final_seeds) + settings.final_seeds
        told = f"cost: about {runs} runs, for {len(self.windows)} methods at {searched} windows in all, and one worker"
        if (steps := count_steps(self.experiment)) is not None and not gpus.are_left_to_others():
            seconds = runs * (OVERHEAD_S + steps * timed_step(self.experiment))
            told += f"; about {duration(seconds)} in one process if every run takes its {steps:,} steps"
        limit = f"minutes={minutes:g} limits it" if (minutes := self.question.minutes) else "minutes=N sets a limit"
        return f"{told}. Most runs stop at the target, those in {self.folder} are reused, and {limit}."


def plan(question: Question) -> Plan:
    """Check every method on the user's data and cluster, and say what is searched; raises DistoptError."""
    data = loaded(validate(question.methods[0].config()))
    build = partial(building.build, dataset=data)
    timings, unfit = {}, {}
    for method in question.methods:
        try:
            timing = Exchanges.of(method, NO_OVERRIDES, build).timings[-1]
            require_runnable(timing.experiment)
            timings[method.label] = timing
        except ConfigError as error:
            unfit[method.label] = error.problems[0]
    question = question.without(unfit)
    first = timings[question.methods[0].label].experiment
    engine = NO_OVERRIDES if question.given(SHARE_PROGRAMS) else choose_engine(first)
    methods = {
        each.label: [_on_ideal_cluster(each.add_overrides(engine), timings[each.label].experiment)]
        for each in question.methods
    }
    workload = build_workload(Entrants(methods), question.settings)
    question, ideal = question.without(workload.unfit), {method.label: method for method in workload.contenders}
    timings = {label: timings[label] for label in ideal}
    goal = workload.goal._replace(whole="held_out" not in question.overrides, reported_on="validation")
    if harder := [value for value in question.easier if goal.sign * value <= goal.sign * (goal.target or 0)]:
        told = f"{harder[0]:g} is no easier than {goal.target:g}, and stored curves end at the first target"
        raise ConfigError(f"target={goal.target:g},{harder[0]:g}: {told}; give the hardest first")
    windows = {label: ladder.windows(each, build(validate(each.config()))) for label, each in ideal.items()}
    return Plan(question, goal, build, timings, ideal, windows, engine)


def _on_ideal_cluster(method: Contender, experiment: Experiment) -> Contender:
    """Return a method with equal workers and free exchanges. A budget of seconds becomes the steps that fit into it."""
    overrides = reset_groups(method.overrides, {"cluster": "homogeneous"}, method.folder)
    overrides = overrides.merge({"stop.seconds": None, "cluster.step.seconds": LEAST_STEP_S})
    if (seconds := experiment.config["stop"]["seconds"]) and not experiment.budget.limited:
        overrides = overrides.merge({"steps": ceil(seconds / step_seconds(experiment))})
    variants = tuple(variant._replace(overrides=overrides) for variant in method.variants)
    return method._replace(overrides=overrides, variants=variants)


def too_large(experiment: Experiment, minutes: float | None) -> str | None:
    """Return why this machine cannot search on a model, of which an outline is given; None if it can."""
    if sizes := [gpu.memory_bytes for gpu in gpus.list_visible() if gpu.memory_bytes]:
        if (needed := footprint.simulated_on_gpu(experiment)) > max(sizes):
            return f"a simulation needs {in_words(needed)} of GPU memory, and a process has {in_words(max(sizes))}"
    elif (needed := footprint.simulated(experiment, None, 0)) > (free := memory.free()):
        return f"a simulation needs {in_words(needed)} of memory, and {in_words(free)} are free"
    # A driver that leaves the GPUs to other processes cannot time them, and assumes the fastest kind.
    rate = 1e12 * max(ACCELERATORS.values()).half if gpus.are_left_to_others() else product_rate()
    seconds = (count_steps(experiment) or 0) * step_flops(experiment) / rate if rate else 0
    if seconds > max(LONGEST_S, 60 * (minutes or 0)):
        return f"one run of this budget takes {duration(seconds)} or more (a larger minutes=N allows that)"
    return None
