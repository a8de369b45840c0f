"""A worker's pure half: local steps, commit and adopt.

Everything random is a function of (seed, worker, step): batches come from the sampler, keys are folded from the three.
"""

from functools import partial
from typing import Any, NamedTuple

import jax
import jax.numpy as jnp
import optax

from distopt.datasets.dataset import length
from distopt.optimizers.parts import probes
from distopt.optimizers.schedules import Clock
from distopt.rules import Message, Params, Reply, Seat, State, Step, Window
from distopt.rules.periodic import withhold_undue
from distopt.rules.windows import Judged
from distopt.tasks import ModelState, Sums
from distopt.training.pipeline import debugging, statistics
from distopt.training.pipeline.trial import adopt_reply, landing, take_gradient
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.kernels import rewritten
from distopt.training.worker.batches import Batches, portion_indices
from distopt.training.worker.devices import differentiated
from distopt.training.worker.mislabeling import mislabeled


def counts() -> bool:
    """Return whether loops are to have a fixed number of rounds: else a GPU asks the host before each of them."""
    return jax.default_backend() != "cpu"


class Resident(NamedTuple):
    """What stays on the device for all workers; programs only read it."""

    samples: Any  # to train on; () without data, or if windows bring their own
    frozen: Any  # weights by name


class Position(NamedTuple):
    """What a worker holds between two windows."""

    params: Params  # θᵏ
    local: optax.OptState
    model: ModelState
    rule: State


class Kept(NamedTuple):
    """A worker's state besides its parameters when it sends a commit; it outlives the worker's process."""

    local: optax.OptState
    model: ModelState
    rule: State


class Flight(NamedTuple):
    """A finished window whose commit is not made or not answered yet."""

    window: Window
    local: optax.OptState
    model: ModelState
    rule: State
    message: Message = None  # None while the commit waits for the center, and once it was sent
    measured: Any = None  # the task's metrics by name, over the window's steps, each at the parameters of its step
    ended: Any = None  # whether the worker rule ended the window, 0 or 1; None if it cannot

    @property
    def kept(self) -> Kept:
        """Return the worker's state besides its parameters."""
        return Kept(self.local, self.model, self.rule)


class Progress(NamedTuple):
    """A window under way."""

    steps: jax.Array  # taken so far; int32, shape ()
    params: Params  # θᵏ now
    local: optax.OptState
    model: ModelState
    gradient: Params | None  # Σ g so far, if the worker rule asks for it
    loss: jax.Array  # sum over the steps; shape ()
    sums: Sums  # of the task, over the steps
    ended: jax.Array | None  # whether the worker rule ends the window; None if it cannot; shape ()
    before: jax.Array | None  # steps taken before a reply was adopted; None if none is on the way; int32, shape ()


class Worker:
    """What a worker does, as pure functions: they hold nothing of a run's data, seed or size.

    Args:
        experiment: the run.
        brief: leave out of flights where their windows began and ended, which then takes no memory.
    """

    def __init__(self, experiment: Experiment, brief: bool = False) -> None:
        self._brief = brief
        self._model, self._local, self._rules = experiment.model, experiment.local, experiment.optimizer
        self._schedule, self._workers = experiment.schedule, experiment.workers
        self._rate = experiment.config["local"].get("learning_rate", 1.0)
        self._micro, self._stages = experiment.config["micro_batch_size"], experiment.stages
        # The later rewrites are made for whole batches and whole weights on one device.
        self._legacy = experiment.config.get("legacy_kernels", False) or experiment.devices > 1
        self._eager = debugging.is_eager(experiment.config)
        self._seen = mislabeled(experiment)
        self.reset = experiment.config["local"]["on_pull"] == "reset"

    @property
    def free(self) -> bool:
        """Whether local steps are the local method's alone, and the optimizer's rules have no part in them."""
        steps = self._rules.worker.steps
        ruled = steps.correct or steps.gradient or steps.passes or isinstance(steps.until, Judged) or self._rules.local
        return not ruled and (self._schedule is None or self._schedule.clock != "samples")

    def window(
        self,
        params: Params,
        local: optax.OptState,
        model: ModelState,
        rule: State,
        batches: Batches,
        step_key: jax.Array,
        data: Resident,
    ) -> Flight:
        """Take the local steps of one window, and make its commit unless the rule pulls before it; pure."""
        progress = self.depart(params, local, model)
        progress = self.steps(progress, params, rule, batches, step_key, data, whole=True)
        return self.arrive(progress, params, rule, batches, step_key)

    def depart(self, params: Params, local: optax.OptState, model: ModelState) -> Progress:
        """Open a window; pure."""
        steps = self._rules.worker.steps
        return Progress(
            steps=jnp.zeros((), jnp.int32),
            params=params,
            local=local,
            model=model,
            gradient=jax.tree.map(jnp.zeros_like, params) if steps.takes != "local" else None,
            loss=jnp.zeros(()),
            sums=self._model.no_sums(),
            ended=jnp.zeros((), bool) if isinstance(steps.until, Judged) else None,
            before=jnp.zeros((), jnp.int32) if self._rules.synchrony.overlap else None,
        )

    def steps(
        self,
        progress: Progress,
        start: Params,
        rule: State,
        batches: Batches,
        step_key: jax.Array,
        data: Resident,
        *,
        whole: bool = False,
    ) -> Progress:
        """Take local steps until `batches.steps` are taken, or the worker rule ends the window; pure.

        `whole` says that the window begins here, and that all of it is taken.
        """
        takes, until, correct, passes, own_gradient = self._rules.worker.steps
        method = optax.with_extra_args_support(self._local)
        key = jax.random.fold_in(step_key, batches.worker)
        indices, owner = batches.indices, batches.worker if batches.client is None else batches.client.number
        if passes and data.samples:
            indices = portion_indices(passes.portion(rule, batches.worker), length(data.samples), indices.shape)
        differentiate = differentiated(self._model.holding(data.frozen), self._micro, self._stages)
        if not self._eager:  # rewriting traces the model
            differentiate = rewritten(differentiate, self._legacy)
        clock = self._clock(batches, rule)

        def more(progress: Progress) -> jax.Array:
            left = progress.steps < batches.steps
            return left if progress.ended is None else left & ~progress.ended

        def step(progress: Progress) -> Progress:
            i, theta, local, model, total, loss, sums, ended, before = progress
            rows, place = (data.samples, indices[i]) if batches.samples is None else (batches.samples, i)
            batch = self._seen(jax.tree.map(lambda a: a[place], rows), owner)
            given = model, batch, jax.random.fold_in(key, batches.first_step + i)
            if own_gradient:
                draw = jax.random.fold_in(jax.random.fold_in(key, ~batches.first_step), ~i)  # not the model's key
                asked = Step(theta, start, differentiate, local, self._learning_rate(clock, i), draw)
                (measured, *_), g = take_gradient(own_gradient, asked, rule, lambda point: differentiate(point, *given))
            else:
                measured, g = differentiate(theta, *given)
            value, (model, more_sums) = measured
            if takes != "local":
                total = jax.tree.map(jnp.add, total, g)
            if takes != "gradients":
                followed = correct(g, theta, start, rule) if correct else g
                scheduled = {} if clock is None else {"factor": self._factor(clock, i)}
                updates, local = method.update(followed, local, theta, **scheduled)
                theta = optax.apply_updates(theta, updates)
            if isinstance(until, Judged):
                ended = until.ends(Window(start, theta, i + 1, total), g, rule)
            sums = jax.tree.map(jnp.add, sums, more_sums)
            return Progress(i + 1, theta, local, model, total, loss + value, sums, ended, before)

        def counted(_: Any, progress: Progress) -> Progress:
            return jax.tree.map(partial(jnp.where, more(progress)), step(progress), progress)

        if whole and takes == "gradients" and len(indices) == 1:  # a loop would add the one gradient to zeros
            return step(progress)
        if whole and until is None and counts() and not self._model.eager:  # only a last window is shorter than λ
            return jax.lax.fori_loop(0, len(indices), counted, progress)
        return jax.lax.while_loop(more, step, progress)

    def catch(self, params: Params, rule: State, progress: Progress, reply: Reply) -> tuple[Params, State, Progress]:
        """Adopt the reply to the last commit in the middle of a window; return where it now counts as opened; pure.

        Args:
            params: where the window opened.
            rule: the state of the worker rule.
            progress: the window so far.
            reply: the server's.
        """
        window = Window(params, progress.params, progress.steps)
        params, local, rule = self._adopt(reply, window, progress.local, rule)
        return params, rule, progress._replace(params=params, local=local, before=progress.steps)

    def arrive(self, progress: Progress, start: Params, rule: State, batches: Batches, step_key: jax.Array) -> Flight:
        """End a window and make its commit; pure."""
        steps, end, local, model, total, loss, sums, ended, before = progress
        key = jax.random.fold_in(step_key, batches.worker)
        draw = jax.random.fold_in(key, ~batches.first_step)  # negative, so no step has that number
        if before is not None:  # what these learnt is gone, or in the reply; a last window may have no others
            steps = jnp.maximum(steps - before, 1)
        window = Window(start, end, steps, total, key=draw, loss=loss, client=batches.client, number=batches.number)
        clock = self._clock(batches, rule)
        message = None
        if not self._rules.worker.pull:
            message, rule = self.commit(window._replace(rate=self._learning_rate(clock, 0)), local, model, rule)
            window = landing(window)
            if self._brief:
                window = window._replace(start=None, end=None)
        measured = {name: value for name, value in self._model.measured(sums, jnp).items() if name in self.measures}
        if clock is not None:
            measured |= {"clock": clock.now, "rate": self._learning_rate(clock, 0)}
        return Flight(window, local, model, rule, message, measured, ended)

    @property
    def measures(self) -> tuple[str, ...]:
        """Return the names of what is measured of a window."""
        names = tuple(metric.name for metric in self._model.metrics if metric.name not in self._model.evaluation_only)
        return names if self._schedule is None else (*names, "clock", "rate")

    def _clock(self, batches: Batches, rule: State) -> Clock | None:
        """Return the clock at a window's first step; with the clock `samples`, as far as all workers were at the pull.

        The steps of all commits at the center, Σλ, are Σλ/n steps of every worker.
        """
        clock = batches.clock
        if clock is None or self._schedule is None or self._schedule.clock != "samples":
            return clock
        total = jnp.where(rule.total == 0, batches.first_step * self._workers, rule.total)  # 0: it starts, maybe afresh
        return clock._replace(now=total * clock.pace / self._workers)

    def _factor(self, clock: Clock, i: Any) -> jax.Array:
        """Return the schedule's factor at step i of a window."""
        assert self._schedule is not None
        return self._schedule.factor(clock._replace(now=clock.now + i * clock.pace))

    def _learning_rate(self, clock: Clock | None, i: Any) -> jax.Array:
        """Return the learning rate at step i of a window."""
        return jnp.asarray(self._rate, jnp.float32) if clock is None else self._rate * self._factor(clock, i)

    def commit(self, window: Window, local: optax.OptState, model: ModelState, rule: State) -> tuple[Message, State]:
        """Make the commit of a window; pure."""
        given = window._replace(local=local if self._rules.local or self._rules.visits else None)
        if carried := self._rules.carried:
            given = given._replace(statistics=statistics.pick(model, [one.name for one in carried.statistics]))
        message, rule = self._rules.worker.commit(given, rule)
        return message if window.number is None else withhold_undue(message, window.number), rule

    @property
    def tells(self) -> bool:
        """Return whether the start and end of windows are recorded."""
        return self._model.minimum is not None or self._rules.worker.conserves

    def positions(self, start: Params, end: Params) -> dict[str, jax.Array]:
        """Return where a window opened and ended, as columns of shape ().

        For an analytic function, the coordinates `start_x0`, …, `end_x0`, …; where a sum is conserved, probes.
        """
        told = probes.of_window(start, end) if self._rules.worker.conserves else {}
        if self._model.minimum is None:
            return told
        points = {"start": start["x"], "end": end["x"]}
        return told | {f"{name}_x{i}": x[i] for name, x in points.items() for i in range(x.shape[0])}

    def adoption(self, reply: Reply, flight: Flight) -> Position:
        """Adopt the server's reply to a flight's commit; pure."""
        params, local, rule = self._adopt(reply, flight.window, flight.local, flight.rule)
        if isinstance(reply, Seat) and reply.local is not None:
            local = reply.local
        return Position(params, local, flight.model, rule)

    def _adopt(
        self, reply: Reply, window: Window, local: optax.OptState, rule: State
    ) -> tuple[Params, optax.OptState, State]:
        """Return the parameters, the local method's state and the rule's state after a reply."""
        (params, replaced), rule = adopt_reply(self._rules, reply, window, local, rule)
        if replaced is not None:
            return params, replaced, rule
        return params, self._local.init(params) if self.reset else local, rule
