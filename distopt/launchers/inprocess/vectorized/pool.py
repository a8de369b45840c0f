"""Device work of one or several runs that differ only in seed and numbers: windows in batches, turns in stretches.

Open windows are independent of each other: a window depends only on what its worker adopted. Runs request work and
wait. Once all of them wait, the pool computes all requests together.
"""

from collections.abc import Generator, Hashable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import cached_property, partial
from typing import Any

import jax
import jax.numpy as jnp
import numpy as np

from distopt.errors import out_of_memory
from distopt.launchers.inprocess.cores import get_thread_pool, make_finished_future
from distopt.launchers.inprocess.engine import WAITING
from distopt.launchers.inprocess.vectorized.chain import ChainShape, make_chain, plan_chains
from distopt.launchers.inprocess.vectorized.chain_program import (
    ChainInputs,
    make_chain_program,
    make_result,
    select_result_sources,
)
from distopt.launchers.inprocess.vectorized.fleet import Central, Fleet, Pulls, Turns
from distopt.launchers.inprocess.vectorized.programs import LocalSteps, Program, Programs
from distopt.launchers.inprocess.vectorized.records import Recorded
from distopt.launchers.inprocess.vectorized.sharding import OneDevice, Sharded
from distopt.launchers.inprocess.vectorized.stretches import Stretches, pad_length
from distopt.launchers.inprocess.vectorized.turn_links import gather_links
from distopt.launchers.inprocess.vectorized.turns import Turn
from distopt.records import News, Watch
from distopt.rules import Evaluated, Params
from distopt.rules.windows import WhenFree
from distopt.runs.checkpoints import pack, unpack
from distopt.system import process
from distopt.training.pipeline import numbers
from distopt.training.pipeline.numbers import joined
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family, shared
from distopt.training.server.nonfinite import all_finite
from distopt.training.spec.participation import RestartCause
from distopt.training.worker.batches import Batches, Itinerary
from distopt.training.worker.state import OpenWindow, WorkerState
from distopt.training.worker.worker_programs import Replica, identify_step_program
from distopt.trees import tree_bytes

LEAST = 16  # windows of a batch: so many small ones take little longer than one, and a program for one a second
COMPILERS = ThreadPoolExecutor(2, thread_name_prefix="compile")
AT_ONCE = 4  # batches under way for each core: enough that none waits for Python, and more would take memory
LONG = 2000  # steps of a worker from which its last, shorter window is worth a second compilation
Request = tuple[int, Itinerary, int]  # of a window: the row of its worker, and its steps


def power_of_four(number: int) -> int:
    """Return the largest power of four up to a number: batches have few sizes, because each needs its own program."""
    return 4 ** ((number.bit_length() - 1) // 2)


def width_for(windows: int) -> int:
    """Return the power of four that has room for most windows, and of which they fill a half at least.

    Up to three windows are no batch: they are computed one by one, and have the bits of real workers.
    """
    size = power_of_four(windows)
    return 4 * size if windows >= 2 * size > 2 else size


def chunks(items: list[Any], most: int) -> Iterator[tuple[list[Any], int]]:
    """Split a list into batches, and return each with its size: 16, 64, 256, ... or `most`; a part may be missing."""
    while items:
        size = most if 2 * len(items) >= most else min(most, max(LEAST, width_for(len(items))))
        yield items[:size], size
        items = items[size:]


def split_exactly(queues: Sequence[list[Any]], most: int) -> Iterator[tuple[list[Any], int]]:
    """Split the queues of some devices into batches without padding, and return each with its size on a device.

    That is `most` or a power of two. A device whose queue is shorter sits the batch out.
    """
    while longest := max(map(len, queues)):
        size = most if longest >= most else 2 ** (longest.bit_length() - 1)
        yield [item for queue in queues if len(queue) >= size for item in queue[:size]], size
        queues = [queue[size:] if len(queue) >= size else queue for queue in queues]


def _find_fixed_steps(experiment: Experiment, devices: int) -> int | None:
    """Return the length of the windows whose program has it as a constant; None if there are none.

    A GPU asks the host after each step of a loop whether to go on, unless the compiler knows the number of steps.
    """
    if jax.default_backend() == "cpu" or devices > 1:
        return None
    budget = experiment.budget
    if budget.worker_steps % budget.window and budget.worker_steps < LONG:
        return None
    return budget.window


class Pool:
    """All replicas and servers of `experiments`, in batches of up to `most` windows on each of some `devices`.

    With `prepare` the programs for batches are compiled ahead; a run of chains rarely needs them.
    """

    def __init__(
        self,
        experiments: Sequence[Experiment],
        replicas: Sequence[Replica],
        watch: Watch,
        most: int,
        *,
        prepare: bool = True,
        devices: int = 1,
    ) -> None:
        self._workers = experiments[0].workers
        self._replicas = replicas
        self._watch = watch
        self._most = most
        rows = len(experiments) * self._workers
        self._devices = on_devices = Sharded(rows, devices) if devices > 1 else OneDevice(rows)
        self._data = on_devices.place(replicas[0].data)
        self._threads = (
            get_thread_pool(AT_ONCE) if devices == 1 else get_thread_pool()[:1]
        )  # devices compute side by side anyway
        fleet = f"fleet of {len(experiments)} on {devices}"
        outages = experiments[0].spec.outages.causes
        self._rules = experiments[0].method.optimizer
        self._peered = experiments[0].method.peering is not None
        self._programs: Programs = shared(
            experiments[0],
            f"{fleet} with {outages}",
            lambda: Programs(experiments[0], on_devices),
            on=family(experiments[0]),
        )
        on, names = identify_step_program(experiments[0])
        self._steps: LocalSteps = shared(
            experiments[0], f"steps of a {fleet}", lambda: LocalSteps(experiments[0], names, on_devices), on=on
        )
        self._steps.trace_with(experiments[0])
        self._ruled = on == family(experiments[0])  # whether rules have a part in local steps
        self._numbers = joined(tuple(numbers.of(experiment.source).values for experiment in experiments))
        self._step_numbers = joined(tuple(numbers.of(experiment.source, names).values for experiment in experiments))
        self._requests: list[Request] = []
        # Whether windows of other lengths are computed together: where every worker has another one.
        self._varied = on_devices.pads_batches and isinstance(self._rules.worker.steps.until, WhenFree)
        self._fixed_steps = _find_fixed_steps(experiments[0], devices)
        self._peerings = [experiment.method.peering for experiment in experiments]
        self._stretches = Stretches(experiments)
        self._served: dict[int, Recorded] = {}
        self._keys = jnp.stack([replica.step_key for replica in replicas])
        self._chain: Program = shared(
            experiments[0],
            f"chain with {outages}",
            lambda: make_chain_program(self._steps, self._programs),
            on=family(experiments[0]),
        )
        if prepare and devices == 1:
            self._prepare(experiments[0])
        initial = [replica.params for replica in replicas], [replica.model_state for replica in replicas]
        self._fleet: Fleet
        self._central: Central
        self._fleet, self._central = self._call(self._programs.start, (), self._numbers, *initial)

    def result(self, run: int, *, before_last: bool = False) -> Params | Evaluated:
        """Return what is evaluated of a run after the updates applied so far, or before the last one."""
        rules, central = self._rules, self._central
        if before_last:
            return self._devices.whole(_row(central.before, np.int32(run)))
        if self._peered and rules.result is None:
            own = slice(run * self._workers, (run + 1) * self._workers)

            def select_rows(tree: Any) -> Any:
                return jax.tree.map(lambda leaf: leaf[own], self._devices.whole(tree))

            position = self._fleet.position
            read_states, read_models = partial(select_rows, position.rule), partial(select_rows, position.model)
            return rules.evaluate_replicas(select_rows(position.params), read_states, read_models)
        needed = central.center, central.state if rules.keeps_more else ()
        return self._devices.whole(rules.evaluated(*_row(needed, np.int32(run))))

    @property
    def device_bytes(self) -> int:
        """The bytes of one run's workers on each device."""
        held = [leaf.addressable_data(0) for leaf in jax.tree.leaves(self._fleet)]
        return tree_bytes(held) // len(self._replicas)

    def save(self, run: int) -> dict[str, Any]:
        """Return the arrays of a run's workers and server, as if it had the pool alone; it may have no open request."""
        saved = self._list_saved_arrays()
        runs = len(self._replicas)
        return saved if runs == 1 else _read_run(self._devices.whole(saved), np.int32(run), runs)

    def _list_saved_arrays(self) -> dict[str, Any]:
        return {"fleet": self._devices.trimmed(self._fleet), "central": self._central._replace(before=None)}

    def load(self, run: int, arrays: Mapping[str, np.ndarray]) -> None:
        """Restore what `save` returned, from its arrays by name; it may have been on another number of devices."""
        like = self._list_saved_arrays()
        if len(self._replicas) > 1:
            own = unpack(self.save(run), arrays)
            like = _write_run(self._devices.whole(like), np.int32(run), own)
            arrays = pack(like)
        saved = self._devices.load(like, arrays)
        self._fleet, self._central = saved["fleet"], saved["central"]._replace(before=self._central.before)

    def request_windows(self, run: int, windows: Iterable[tuple[Itinerary, int]]) -> None:
        """Request the next windows of some workers of a run, each with its number of steps."""
        self._requests += [(run * self._workers + itinerary.worker, itinerary, steps) for itinerary, steps in windows]

    def serve(
        self, run: int, turns: list[Turn], early: Mapping[int, int] | None = None
    ) -> Generator[News, None, Recorded]:
        """Request the next turns of a run's server, and wait until they are taken; see `Turns`.

        Args:
            run: its number.
            turns: a stretch of them, its updates with equally many commits.
            early: workers that pull the center for a commit after this stretch, and before which turn they do.
        """
        self._stretches.ask(run, turns, early or {})
        while run not in self._served:
            yield WAITING
        return self._served.pop(run)

    @cached_property
    def chain_shape(self) -> ChainShape:
        """What the chains of the only run have room for."""
        sources = jax.eval_shape(partial(select_result_sources, self._rules), self._fleet, self._central)
        return plan_chains(self._replicas[0].experiment, tree_bytes(sources))

    def chain(self, turns: list[Turn], itineraries: Sequence[Itinerary], *, applies: bool = True) -> Recorded:
        """Take updates of the only run at once, with the windows of their commits.

        Without `applies`, only the windows of a single update are computed, which may lack commits; see `ChainShape`.
        """
        shape, rows = self.chain_shape, self._replicas[0].experiment.sizes.rows
        links = gather_links(self._peerings, {0: turns}, (shape.updates, 1, shape.quorum))
        chain = make_chain(turns, itineraries, links, shape, rows)._replace(applies=np.bool(applies))
        inputs = ChainInputs(self._numbers, self._step_numbers, self._keys, self._data)
        outputs = self._call(self._chain, (shape, rows, _sizes(chain)), inputs, self._fleet, self._central, chain)
        self._fleet, self._central = outputs.fleet, outputs.central
        slots = np.arange(sum(turn.keeps_result for turn in turns), dtype=np.int32)
        results = [make_result(self._rules, *_row(outputs.results, slot)) for slot in slots]
        return Recorded(outputs.served, 0, len(turns), outputs.is_finite, results)

    def copy_run(self, run: int) -> tuple[Fleet, Central]:
        """Return a copy of the workers and the server of a run, for `restore_run`."""
        backup: tuple[Fleet, Central] = _read_run((self._fleet, self._central), np.int32(run), len(self._replicas))
        return backup

    def restore_run(self, run: int, backup: tuple[Fleet, Central]) -> None:
        """Set a run back to a copy."""
        self._fleet, self._central = _write_run((self._fleet, self._central), np.int32(run), backup)

    def skip_update(self, run: int) -> None:
        """Count an update of a run whose commits were all refused."""
        self._central = self._call(self._programs.skip_update, (), self._numbers, self._central, np.int32(run))

    def has_requests(self, run: int) -> bool:
        """Return whether windows of a run are requested and not started."""
        return any(row // self._workers == run for row, *_ in self._requests)

    def restart(self, run: int, worker: int, cause: RestartCause) -> None:
        """Let a worker of a run start over from the run's center."""
        model = self._replicas[run].model_state
        row = np.int32(run * self._workers + worker)
        program = self._programs.restart[cause]
        self._fleet = self._call(program, (), self._numbers, self._fleet, self._central, model, row)

    def finish(self, run: int, updates: int) -> None:
        """Apply what the rule of a run still keeps, by `updates` updates without commits."""
        left = np.int32(run), np.int32(updates)
        self._central = self._call(self._programs.finish, (), self._numbers, self._central, *left)

    def work(self) -> None:
        """Compute the requests: windows first, so that the runs that wait for them can request updates as well."""
        if self._requests:
            self._compute_windows()
        else:
            self._serve()

    def _compute_windows(self) -> None:
        """Compute the requested windows, each batch in as many steps as its longest one has.

        Every core has a thread of its own that asks for batches; see `distopt.launchers.inprocess.cores`.
        """
        by_steps: dict[int, list[Request]] = {}
        for request in sorted(self._requests, key=lambda request: (request[2], request[0])):
            by_steps.setdefault(0 if self._varied else request[2], []).append(request)
        self._requests = []
        together = [chunk for requests in by_steps.values() for chunk in self._batches(requests)]
        for first in range(0, len(together), len(self._threads)):
            others = self._threads if len(together) > 1 else [None]  # a handover costs more than a small batch
            places = [
                (request, request[1].save()) for requests, _ in together[first:][: len(others)] for request in requests
            ]
            try:
                begun = [self._take(*each) for each in zip(others, together[first:], strict=False)]
                wait([progress for _, progress, _ in begun])  # until all have read the fleet, which changes now
                taken = [(rows, progress.result(), batches) for rows, progress, batches in begun]
            except jax.errors.JaxRuntimeError as error:
                if together[first][1] == 1 or not out_of_memory(error):
                    raise
                for (_, itinerary, _), place in places:
                    itinerary.load(place)
                self._most = max(1, together[first][1] // 4)  # the next call of `work` takes them in narrower batches
                self._requests = [request for requests, _ in together[first:] for request in requests]
                return
            for rows, progress, batches in taken:
                given = self._numbers, self._fleet, rows, progress, batches, self._keys
                self._fleet = self._call(self._programs.close_windows, len(rows), *given)

    def _batches(self, requests: list[Request]) -> Iterator[tuple[list[Request], int]]:
        """Split windows into batches, and return each with its size on a device."""
        queues: list[list[Request]] = [[] for _ in range(self._devices.count)]
        for request in requests:
            queues[request[0] // self._devices.each].append(request)
        return self._split_queues(queues)

    def _split_queues(self, queues: Sequence[list[Any]]) -> Iterator[tuple[list[Any], int]]:
        if not self._devices.pads_batches:
            yield from split_exactly(queues, min(self._most, self._devices.each))
            return
        first = 0
        for _, size in chunks(max(queues, key=len), self._most):
            yield [request for queue in queues for request in queue[first : first + size]], size
            first += size

    def _take(
        self, thread: ThreadPoolExecutor | None, batch: tuple[list[Request], int]
    ) -> tuple[np.ndarray, Future[OpenWindow], Batches]:
        """Start to take the steps of a batch of windows; return its rows, and what their commits need."""
        requests, size = batch
        each = [itinerary.next(steps) for _, itinerary, steps in requests]
        devices = np.array([row for row, *_ in requests]) // self._devices.each
        places = devices * size + np.arange(len(requests)) - np.searchsorted(devices, devices)
        rows = np.full(size * self._devices.count, self._devices.rows, np.int32)  # what is missing is nobody's
        source = np.zeros_like(rows)  # and repeats the first window
        rows[places], source[places] = [row for row, *_ in requests], range(len(requests))
        batches: Batches = jax.tree.map(lambda *leaves: np.array(leaves), *[each[i] for i in source.tolist()])
        if not self._varied:
            batches = batches._replace(steps=each[0].steps)
        taken = self._fix_steps(each[0].steps, batches)
        given = self._step_numbers, self._select_step_state(self._fleet), rows, taken, self._keys, self._data
        program = self._ready(self._steps.take, _sizes(taken), *given)
        progress = thread.submit(program, *given) if thread else make_finished_future(program(*given))
        return rows, progress, batches._replace(indices=None, samples=None)

    def _fix_steps(self, steps: int, batches: Batches) -> Batches:
        """Return a batch of windows with so many steps; if that number is fixed, its shape says it."""
        if steps != self._fixed_steps:
            return batches
        return batches._replace(steps=None, indices=batches.indices[:, :steps])

    def _select_step_state(self, fleet: Fleet) -> WorkerState:
        """Return what local steps read of all workers."""
        return fleet.position if self._ruled else fleet.position._replace(rule=())

    def _serve(self) -> None:
        """Take the requested turns."""
        for turns, lengths in self._stretches.take():
            given = self._numbers, self._fleet, self._central, turns
            self._fleet, self._central, served = self._call(self._programs.serve, _sizes(turns), *given)
            finite = _check_rows(self._central.center)
            self._served |= {run: Recorded(served, run, length, finite) for run, length in lengths.items()}

    def _prepare(self, experiment: Experiment) -> None:
        """Start to compile, side by side, the programs that most runs need first."""
        runs, data, numbers = len(self._replicas), self._data, self._numbers
        initial = [[each] * runs for each in experiment.problem.model.initial]
        fleet, central = jax.eval_shape(self._programs.start.jitted, numbers, *initial)
        _, w = next(self._split_queues([[None] * runs * self._workers]))
        one = Itinerary(experiment, 0).next()
        batches: Batches = jax.tree.map(lambda leaf: jax.ShapeDtypeStruct((w, *leaf.shape), leaf.dtype), one)
        batches, rows = batches._replace(steps=jax.ShapeDtypeStruct((w,) * self._varied, np.int32)), batches.worker
        taken = jax.eval_shape(partial(self._fix_steps, one.steps), batches)
        steps = self._step_numbers, self._select_step_state(fleet), rows, taken, self._keys, data
        _compile(self._steps.take, _sizes(taken), *steps)
        progress = jax.eval_shape(self._steps.take.jitted, *steps)
        ended = batches._replace(indices=None, samples=None)
        updates = min(self._workers // experiment.budget.quorum, experiment.evaluation.every)
        size = pad_length(updates, experiment.budget.quorum, experiment.workers)
        who = jax.ShapeDtypeStruct((size, runs, experiment.budget.quorum), np.int32)
        due, adopting = jax.ShapeDtypeStruct(who.shape[:2], bool), jax.ShapeDtypeStruct((who.size,), np.int32)
        pulls: Any = Pulls(who, adopting, adopting) if self._rules.worker.pull else None
        turns: Any = Turns(who, due, adopting, adopting, pulls=pulls)
        if not self._peered:  # else shapes depend on the graph
            _compile(self._programs.serve, _sizes(turns), numbers, fleet, central, turns)
        _compile(self._programs.close_windows, w, numbers, fleet, rows, progress, ended, self._keys)

    def _call(self, program: Program, sizes: Hashable, *arguments: Any) -> Any:
        """Call a program."""
        return self._ready(program, sizes, *arguments)(*arguments)

    def _ready(self, program: Program, sizes: Hashable, *arguments: Any) -> Any:
        """Return a program compiled for arguments like these; the time until it is counts as the phase `compile`."""
        compiled = program.compiled.get(sizes)
        if compiled is None or not compiled.done():
            phase = self._watch.enter("compile")
            if compiled is None:  # here and now: others may wait for their turn
                compiled = Future()
                compiled.set_result(program.jitted.lower(*arguments).compile())
                program.compiled[sizes] = compiled  # not before: should it fail, others would wait for ever
                process.hand_back_memory()  # the compiler's, which small arrays do not reuse
            compiled.result()
            self._watch.enter(phase)
        return compiled.result()


def _compile(program: Program, sizes: Hashable, *arguments: Any) -> None:
    """Start to compile a program for arguments like these, unless there is one; `sizes` are those that differ."""
    if sizes not in program.compiled:
        program.compiled[sizes] = COMPILERS.submit(lambda: program.jitted.lower(*arguments).compile())


def _sizes(tree: Any) -> Hashable:
    return tuple(leaf.shape for leaf in jax.tree.leaves(tree))


_check_rows = jax.jit(jax.vmap(all_finite))


@jax.jit
def _row(tree: Any, row: jax.Array) -> Any:
    return jax.tree.map(lambda leaf: leaf[row], tree)


@partial(jax.jit, static_argnums=2)
def _read_run(tree: Any, run: jax.Array, runs: int) -> Any:
    return jax.tree.map(lambda leaf: leaf.reshape(runs, len(leaf) // runs, *leaf.shape[1:])[run], tree)


@partial(jax.jit, donate_argnums=0)
def _write_run(tree: Any, run: jax.Array, rows: Any) -> Any:
    return jax.tree.map(lambda leaf, own: jax.lax.dynamic_update_slice_in_dim(leaf, own, run * len(own), 0), tree, rows)
