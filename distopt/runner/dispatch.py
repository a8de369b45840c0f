"""Where the runs of a sweep are made: in this process, in others of this machine, on a cluster, or by a plugin."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any

from distopt.launchers.interface import is_virtual
from distopt.runner import placement
from distopt.runner.attempts import Job, Made, attempt
from distopt.runner.core_plan import CorePlan, SimilarRuns, plan_cores
from distopt.runner.executor.interface import Executor
from distopt.runner.grouping import Group, Grouper
from distopt.runner.resources import Resources
from distopt.runner.sweep_log import SweepLog

Attempts = Iterator[tuple[Group, Made]]
Launch = Callable[[Sequence[Job]], list[Made]]


class Dispatcher:
    """Hands runs to processes. `Sweep` describes the arguments."""

    def __init__(
        self,
        log: SweepLog,
        grouper: Grouper,
        processes: int | None,
        plugin: Launch | None,
        executor: Executor | None,
        *,
        plans_cores: bool,
    ) -> None:
        self._log, self._grouper = log, grouper
        self._plugin, self._executor = plugin, executor
        self._asked_processes = processes
        self._processes = processes or 1
        self._plans_cores = (plans_cores or processes is None) and not (executor or plugin)
        self._core_plan: CorePlan | None = None

    def assign_gpus(self, simulated: Sequence[Mapping[str, Any]]) -> None:
        """Choose a process for each GPU, or give the GPUs to this one, before anything is computed."""
        if self._executor or self._plugin:
            return
        if self._asked_processes is None and placement.list_gpus(simulated)[1]:
            self._processes = min(placement.count_processes(None, simulated), len(simulated)) or 1
            self._asked_processes = self._processes
        placement.place_driver(Resources(self._asked_processes), simulated)
        if self._processes == 1 and len(simulated) > 1 and (use := placement.describe_use(1, simulated)):
            self._log.say(use)

    def plan_cores(self, jobs: Mapping[int, Job]) -> None:
        """Choose processes and threads. Finished runs count too, so that a resumed sweep has the same threads."""
        if not self._plans_cores:
            return
        simulated = {i: job for i, job in jobs.items() if is_virtual(job.plain)}
        counts = Counter(job.workload for job in simulated.values())
        configs = {job.workload: job.plain for job in simulated.values()}
        work = [SimilarRuns(configs[workload], count) for workload, count in counts.items()]
        tasks = self._grouper.list_groups(simulated, separates_chained=True)
        self._core_plan = plan_cores(Resources(self._asked_processes), work, len(tasks))
        self._processes = self._core_plan.processes if self._core_plan else self._asked_processes or 1
        if self._core_plan and self._core_plan.has_children:  # which print nothing
            for line in self._core_plan.inferences:
                self._log.say_once(line)

    def _launch_jobs(self, plugin: Launch, jobs: Mapping[int, Job]) -> Attempts:
        self._log.say(f"launching {len(jobs)} jobs")
        for i, made in zip(jobs, plugin(list(jobs.values())), strict=True):
            yield [i], made

    def attempt_jobs(
        self, jobs: Mapping[int, Job], announce: Callable[[Group], None], is_interrupted: Callable[[], bool]
    ) -> Attempts:
        """Train group after group: first those that child processes make, then the rest in this process."""
        if self._plugin:
            yield from self._launch_jobs(self._plugin, jobs)
            return
        groups = self._grouper.list_groups(jobs, separates_chained=self._processes > 1)
        has_children = self._executor or self._processes > 1 or (self._core_plan and self._core_plan.has_children)
        delegated = [group for group in groups if has_children and is_virtual(jobs[group[0]].plain)]
        if delegated:
            yield from self._delegate_groups(delegated, jobs)
        for group in groups:
            if group not in delegated and not is_interrupted():
                yield (
                    group,
                    attempt([jobs[i] for i in group], self._log.console, partial(announce, group), self._log.said),
                )

    def _delegate_groups(self, groups: Sequence[Group], jobs: Mapping[int, Job]) -> Attempts:
        resources = Resources(min(self._processes, len(groups)))
        configs = [jobs[group[0]].plain for group in groups]
        with ExitStack() as stack:
            executor = self._executor or stack.enter_context(
                Executor(resources, self._log.console, configs, self._core_plan)
            )
            for index, made in executor.make([[jobs[i] for i in group] for group in groups]):
                yield groups[index], made

    def count_parallel_runs(self, jobs: Mapping[int, Job]) -> int:
        """Return how many of some runs are made at a time."""
        if jobs and all(is_virtual(job.plain) for job in jobs.values()):
            return min(self._processes, len(jobs))
        return 1
