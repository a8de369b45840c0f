"""The functions of a worker, jitted once for all workers of a process."""

import weakref
from collections.abc import Callable, Hashable
from functools import cached_property, partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.datasets.dataset import whole
from distopt.rules import Adopted, Params, Reply, Seat, Window
from distopt.rules.windows import WhenFree
from distopt.system import process
from distopt.tasks import ModelState, Task
from distopt.training.pipeline import debugging, numbers
from distopt.training.pipeline.trial import adopt_reply, landing, trial_window
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family, program, quick, shared, without_copies
from distopt.training.plan.shapes import shapes
from distopt.training.plan.weights import applied
from distopt.training.worker.batches import Batches, Itinerary
from distopt.training.worker.devices import Devices, is_sharded
from distopt.training.worker.worker import Flight, Kept, Position, Progress, Resident, Worker
from distopt.trees import LARGE, owned, tree_bytes


class Replica:
    """The compiled functions of an experiment's workers, and their initial values.

    Args:
        experiment: the run.
        brief: leave out of flights where their windows began and ended, unless a rule or a record asks for that.
        devices: on which it lies; None: those of this process.
    """

    def __init__(self, experiment: Experiment, brief: bool = False, devices: Devices | None = None) -> None:
        self.experiment = experiment
        process.expect_model(tree_bytes(experiment.model.initial[0]))
        self.worker = worker = Worker(experiment)
        self._held, self.model_state, self.step_key = beginning(experiment)
        self._remember(self._held)
        self.devices = devices or Devices(experiment)
        if (converted := experiment.model.converted) and is_sharded(experiment.config):
            converted.move_frozen(self.devices.place)  # also for evaluations
        self.step_key = self.devices.spread(self.step_key)
        pinned, alone = self.devices.pinned, self.devices.serialize
        brief = brief and self._forgets()
        window, arrival = ("brief window", "brief arrival") if brief else ("window", "arrival")
        looping = partial(program, experiment, options=without_copies())
        # The local state is donated, because it is never needed again. The parameters are not: `adopt` may read them.
        self._window = looping(window, lambda it: pinned(Worker(it, brief).window), donate=1)
        self.advance = alone(self._window)
        # Windows that may be cut off after any step have their own programs in every launcher: steps then give the same
        # bits, taken one by one or all at once.
        self._depart = alone(program(experiment, "departure", lambda it: pinned(Worker(it).depart), donate=1))
        self._steps = alone(looping("steps", lambda it: pinned(Worker(it).steps), donate=0))
        # Not of use for anything that comes out, so the sums are not donated.
        self._arrive = alone(program(experiment, arrival, lambda it: pinned(_arrival(Worker(it, brief))), donate=0))
        self.adopt = alone(self._adoption())
        self._commit = alone(program(experiment, "commit", lambda it: pinned(Worker(it).commit)))
        self._catch = alone(program(experiment, "catch", lambda it: pinned(Worker(it).catch)))
        self._positions = alone(shared(experiment, "positions", lambda: jax.jit(worker.positions)))

    @property
    def params(self) -> Params:
        """The initial parameters. After `release` they are made again if nobody holds them any more."""
        leaves = [leaf() for leaf in self._initial]
        if any(leaf is None for leaf in leaves):
            return self._remember(beginning(self.experiment)[0])
        return jax.tree.unflatten(self._structure, leaves)

    def _remember(self, params: Params) -> Params:
        leaves, self._structure = jax.tree.flatten(params)
        self._initial = [*map(weakref.ref, leaves)]
        return params

    def release(self) -> None:
        """Let large initial parameters take memory only while somebody holds them."""
        if tree_bytes(self._held) >= LARGE:
            self._held = None

    @cached_property
    def data(self) -> Resident:
        """The training samples and the frozen weights on the device."""
        return Resident(self._samples(), self.devices.place(self.experiment.model.frozen))

    def _samples(self) -> Any:
        data = self.experiment.dataset
        if not self.experiment.resident:
            return ()
        if data and self.experiment.portions:  # shuffled, so that each portion is a fair sample; the same for all seeds
            order = np.random.default_rng(0).permutation(data.size)
            return self.devices.spread(jax.device_put(jax.tree.map(lambda array: array[order], data.train)))
        return self.devices.spread(jax.device_put(whole(data.train) if data else ()))

    def begin(self, center: Params | None = None, kept: Kept | None = None) -> Position:
        """Return the position a worker starts from.

        Args:
            center: that it has pulled, or the `Seat` of its client; None: version 0.
            kept: its state at its last commit; None: it starts with fresh state.
        """
        seat = center if isinstance(center, Seat) else None
        params = self.params if center is None else seat.params if seat else center
        rule = self.experiment.optimizer.worker
        if kept is None:
            kept = Kept(None, self.model_state, rule.init(params))
        else:
            kept = kept._replace(rule=rule.rejoin(params, kept.rule))
        if seat:
            own = jax.tree.map(jnp.array, seat.rule)
            kept = kept._replace(local=kept.local if seat.local is None else seat.local, rule=own)
        earlier = None if self.worker.reset else kept.local
        local = owned(lambda: self.experiment.local.init(params) if earlier is None else earlier)  # they get donated
        kept = self.devices.own(kept._replace(local=local))
        return Position(self.devices.place(params), *kept)

    def warm_up(self) -> None:
        """Compile and run every program once, so that no window has to compile."""
        warm = Itinerary(self.experiment, 0).next()._replace(steps=np.int32(1))
        flight = self.fly(self.begin(), warm)
        if self.experiment.optimizer.worker.pull:
            flight = self.commit(flight, self.params)
        self.columns(flight)
        flight = jax.block_until_ready(flight)._replace(message=None)  # the reply takes its memory
        reply = jax.tree.map(lambda leaf: jnp.zeros(leaf.shape, leaf.dtype), shapes(self.experiment).reply)
        jax.block_until_ready(self.land(reply, flight))

    def fly(self, position: Position, batches: Batches) -> Flight:
        """Take the local steps of one window and make its commit, if the worker rule does not pull before it."""
        batches = self.devices.deal(batches)
        if isinstance(self.experiment.optimizer.worker.steps.until, WhenFree):
            return self.arrive(position, self.step(position, self.depart(position), batches), batches)
        return self.advance(
            position.params, position.local, position.model, position.rule, batches, self.step_key, self.data
        )

    def traced(self) -> Any:
        """Return the program of a window, traced for its shapes; `fly` cannot be, as it has compiler options."""
        advance: Any = self._window
        position = jax.eval_shape(self.begin, shapes(self.experiment).params)
        batches = Itinerary(self.experiment, 0).next()
        return advance.func.trace(*advance.args, *position, batches, self.step_key, self.data)

    def depart(self, position: Position) -> Progress:
        """Open a window that may be cut off after any step."""
        return self._depart(position.params, position.local, position.model)

    def step(self, position: Position, progress: Progress, batches: Batches) -> Progress:
        """Take local steps until `batches.steps` of the window are taken."""
        return self._steps(progress, position.params, position.rule, batches, self.step_key, self.data)

    def arrive(self, position: Position, progress: Progress, batches: Batches) -> Flight:
        """End a window where it is, and make its commit as `fly` does."""
        rest = (position.params, position.rule, batches, self.step_key)
        return self._arrive(progress._replace(sums={}), progress.sums, *rest)

    def fly_on(self, position: Position, batches: Batches, reply: Callable[[], Reply]) -> Flight:
        """Take the steps of a window like `fly`, and adopt the reply to the commit before it on the way.

        Args:
            position: where the window opens.
            batches: of the window.
            reply: waits for it; called after as many steps as `Synchrony.overlap` says.
        """
        early = np.minimum(batches.steps, np.int32(self.experiment.optimizer.synchrony.overlap))
        progress = self.step(position, self.depart(position), batches._replace(steps=early))
        jax.block_until_ready(progress)  # the steps are taken meanwhile, not after it
        params, rule, progress = self._catch(position.params, position.rule, progress, self.devices.place(reply()))
        position = position._replace(params=params, rule=rule)
        return self.arrive(position, self.step(position, progress, batches), batches)

    def commit(self, flight: Flight, center: Params) -> Flight:
        """Make the commit of a flight whose worker has pulled the center."""
        window = flight.window._replace(center=self.devices.place(center))
        message, rule = self._commit(window, flight.local, flight.model, flight.rule)
        return flight._replace(window=landing(window), rule=rule, message=message)

    def stay(self, flight: Flight) -> Position:
        """Continue from the end of a flight's window, whose commit gets no reply."""
        return Position(flight.window.end, flight.local, flight.model, flight.rule)

    def start_over(self, center: Params, flight: Flight) -> Position:
        """Start over from the center after a refused commit; `on_bad_commit` decides whether local state is kept."""
        if self.experiment.config["on_bad_commit"] == "restart":
            return self.begin(center)
        kept = flight.kept
        if self.experiment.optimizer.carried:  # statistics that are not finite would spoil every later commit
            kept = kept._replace(model=self.model_state)
        return self.begin(center, kept)

    def land(self, reply: Reply, flight: Flight) -> Position:
        """Adopt the server's reply to a flight's commit; the flight's state is donated."""
        return self.adopt(self.devices.place(reply), flight.window, (flight.local, flight.model, flight.rule))

    @cached_property
    def _adopts_as_is(self) -> bool:
        """Whether workers continue from replies as they are, with all their state."""
        rule, layout = self.experiment.optimizer.worker, shapes(self.experiment)
        same: list[bool] = []

        def probe(reply: Reply, p: Params) -> None:
            state = rule.init(p)
            window = trial_window(self.experiment.optimizer, p)
            adopted = adopt_reply(self.experiment.optimizer, reply, landing(window), window.local, state)
            given = Adopted(reply, None), state
            structure: Any = jax.tree.structure(given)
            alike = structure == jax.tree.structure(adopted)
            same.append(alike and jax.tree.all(jax.tree.map(lambda a, b: a is b, adopted, given)))

        debugging.find_shapes(self.experiment.config, probe, layout.reply, layout.params)
        return all(same) and not self.worker.reset and not isinstance(layout.reply, Seat)

    def _forgets(self) -> bool:
        """Return whether nobody asks where a window began and ended once its commit is made."""
        rules = self.experiment.optimizer
        always = rules.synchrony.fetch == 1 and not rules.synchrony.overlap
        return self._adopts_as_is and always and not rules.worker.pull and not self.worker.tells

    def _adoption(self) -> Callable[[Reply, Window, tuple], Position]:
        """Return the program for `adoption`; where replies are adopted as they are, a function that copies nothing."""
        if self._adopts_as_is:
            return lambda reply, window, kept: Position(reply, *kept)
        # The worker's state is donated: it passes through, and would be copied otherwise.
        return program(self.experiment, "adoption", lambda it: self.devices.pinned(_adoption(Worker(it))), donate=2)

    def columns(self, flight: Flight) -> dict[str, jax.Array]:
        """Return more columns of a flight's window: where it opened and ended, and whether the rule ended it."""
        columns = self._positions(*flight.window[:2]) if self.worker.tells else {}
        return columns if flight.ended is None else columns | {"early": flight.ended}


def beginning(experiment: Experiment) -> tuple[Params, ModelState, jax.Array]:
    """Return the initial parameters and model state, and the key of all steps. Saved weights enter no program."""
    begin = shared(experiment, "begin", lambda: _beginning(experiment.model), on=experiment.model)
    params, state, step_key = begin(jax.random.key(experiment.seed))
    return *(applied(experiment.weights, params, state) if experiment.weights else (params, state)), step_key


def _beginning(model: Task) -> Callable[[jax.Array], tuple[Params, ModelState, jax.Array]]:
    """Return the program that makes of a run's key the initial parameters, model state, and the key of all steps."""

    def begin(key: jax.Array) -> tuple[Params, ModelState, jax.Array]:
        init_key, step_key = jax.random.split(key)
        return *model.init(init_key), step_key

    return jax.jit(begin, compiler_options=quick())


def _arrival(worker: Worker) -> Callable[..., Flight]:
    return lambda progress, sums, *rest: worker.arrive(progress._replace(sums=sums), *rest)


def _adoption(worker: Worker) -> Callable[[Reply, Window, tuple], Position]:
    return lambda reply, window, kept: worker.adoption(reply, Flight(window, *kept))


def stepping(experiment: Experiment) -> tuple[Hashable, tuple[str, ...]]:
    """Return the key of programs that only take local steps, and the settings whose numbers they take.

    Most optimizers leave these steps to the local method, and then share what takes longest to compile.
    """
    source = experiment.source
    if source is None or not Worker(experiment).free:
        return family(experiment), numbers.taken(source) if source else ()
    names = tuple(name for name in numbers.taken(source) if name.startswith(("local.", "schedule.")))
    takes = experiment.optimizer.worker.steps.takes
    return (experiment.model, takes, source.key_of_steps(names), *experiment.sizes), names
