"""One run before training: its spec, its problem, its method and its budget."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import jax

from distopt.records import Checkpoint
from distopt.rules import DistributedOptimizer, modes
from distopt.rules.unused import OptionalParams
from distopt.settings import changed
from distopt.training.pipeline.assembly import Source
from distopt.training.pipeline.factories import anew
from distopt.training.pipeline.stages import build_rules, unwrapped
from distopt.training.plan.budget import Budget
from distopt.training.plan.evaluations import EvaluationBounds, EvaluationPlan
from distopt.training.plan.method import Method
from distopt.training.plan.problem import Problem
from distopt.training.plan.sizes import ProgramSizes
from distopt.training.schedule.clock import ScheduleClock
from distopt.training.spec.participation import Participation
from distopt.training.spec.resolve import RunSpec, resolve


class Experiment(NamedTuple):
    """All that a launcher needs. A function that needs only one part takes that part."""

    spec: RunSpec
    problem: Problem
    method: Method
    budget: Budget
    clock: ScheduleClock = ScheduleClock()  # of its schedule
    evaluation_bounds: EvaluationBounds | None = None  # as `evaluate.share` sets them; None: all that is asked for
    start: Checkpoint | None = None  # the checkpoint that a run resumes from

    @property
    def config(self) -> Mapping[str, Any]:
        """The configuration as it is stored; `spec` has what it means."""
        return self.spec.config

    @property
    def participation(self) -> Participation:
        """Who takes part in its updates."""
        budget = self.budget
        return Participation(
            self.spec.outages, budget.clients > budget.workers, budget.synchrony.barrier(budget.workers)
        )

    @property
    def unwrapped(self) -> DistributedOptimizer:
        """The configured optimizer, without what other groups put around it."""
        return unwrapped(self.spec.recipe, self.problem.layout)

    @property
    def sizes(self) -> ProgramSizes:
        """The sizes and keys of its compiled programs."""
        return ProgramSizes(self.spec, self.problem, self.method, self.budget)

    @property
    def evaluation(self) -> EvaluationPlan:
        """What it evaluates, and how often."""
        return EvaluationPlan(self.spec, self.problem.model, self.method.optimizer, self.budget, self.evaluation_bounds)

    @property
    def seed(self) -> int:
        """The seed of initial weights, batches and noise."""
        return self.spec.seed

    @property
    def workers(self) -> int:
        """n, the workers that really train."""
        return self.budget.workers

    @property
    def mode(self) -> modes.ModeName:
        """How workers exchange."""
        return self.spec.execution.select_mode(self.method.optimizer)

    @property
    def all_reduces(self) -> bool:
        """Whether workers in real processes add up their commits among themselves, without a server."""
        return self.mode == "allreduce" and self.spec.execution.is_real

    @property
    def guarded(self) -> bool:
        """Whether commits that are not finite are refused while training continues."""
        return self.spec.execution.faults.refuses_bad_commits

    @property
    def source(self) -> Source | None:
        """What the method's rules are built from; None where a caller has put others in their place."""
        if not self.method.is_as_configured:
            return None
        statistics = self.method.optimizer.statistics
        return Source(self.spec.recipe, self.problem.layout, statistics, self.clock, self.optional_params)

    @property
    def optional_params(self) -> OptionalParams:
        """The parameters for which a gradient of 0 means that a step has not used them; see `distopt.rules.unused`."""
        module, recipe = self.problem.model.backend.observed, self.spec.recipe
        if not module or (recipe.local.name == "sgd" and not recipe.local.get("weight_decay")):  # which moves none
            return OptionalParams()
        if recipe.is_compressed and self.method.optimizer.worker.steps.takes == "gradients":  # it may drop any gradient
            return OptionalParams(tuple(module.idle_params), keeps_state=True)
        return OptionalParams(tuple(module.trained_params), keeps_state=bool(module.idle_params))

    @property
    def without_samples(self) -> "Experiment":
        """The experiment without its large arrays, for programs that outlive the run."""
        return self._replace(problem=self.problem.without_samples, start=None)

    def with_problem(self, **changes: Any) -> "Experiment":
        """Return the experiment with other fields of its problem."""
        return self._replace(problem=self.problem._replace(**changes))

    def with_budget(self, **changes: Any) -> "Experiment":
        """Return the experiment with other fields of its budget."""
        return self._replace(budget=self.budget._replace(**changes))

    def with_method(self, **changes: Any) -> "Experiment":
        """Return the experiment with other fields of its method, whose windows and quorum the budget then counts."""
        method = self.method._replace(**changes)
        budget = self.budget._replace(until=method.optimizer.worker.steps.until, synchrony=method.optimizer.synchrony)
        return self._replace(method=method, budget=budget)

    def with_settings(self, values: Mapping[str, Any]) -> "Experiment":
        """Return the experiment with other settings, which may change its rules but neither problem nor budget."""
        spec = resolve(changed(self.config, values))
        mine = self.spec.recipe.clients  # the shards have decided on their weights
        spec = spec._replace(
            recipe=spec.recipe.with_weights(mine.are_weighted, mine.weighs_windows, mine.region_shares)
        )
        experiment = self._replace(spec=spec)
        return experiment if experiment.spec.recipe == self.spec.recipe else experiment._rebuild_rules()

    def with_clock(self, clock: ScheduleClock) -> "Experiment":
        """Return the experiment whose schedule has another clock, also in the rules that follow it."""
        return self._replace(clock=clock)._rebuild_rules() if self.source else self._replace(clock=clock)

    def _rebuild_rules(self) -> "Experiment":
        assert self.source is not None, "its rules follow from its configuration"
        rules = build_rules(self.source)
        return self.with_method(**rules._asdict(), configured=rules)

    def with_clients(self, drawn: Callable[[int, int], int | None]) -> "Experiment":
        """Return the experiment whose sampled clients are those of a commit order; see `Cohorts.drawn`."""
        cohorts = self.budget.cohorts
        return self.with_budget(cohorts=cohorts and cohorts._replace(drawn=drawn))

    def with_numbers(self, names: Sequence[str], values: jax.Array) -> "Experiment":
        """Return the experiment with other values, which may be traced, for some hyperparameters of its method."""
        source = self.source
        if not names or source is None:
            return self
        traced = source.with_numbers(names, values)
        rules = build_rules(traced, anew)
        return self._replace(spec=self.spec._replace(recipe=traced.recipe)).with_method(**rules._asdict())
