"""What travels between workers and server: shapes and bytes, found by tracing one exchange."""

from typing import Any, NamedTuple

from distopt.rules import Message, Params, Reply
from distopt.rules.message_sizes import PeriodicBytes, Traffic
from distopt.rules.periodic import measure_periodic
from distopt.rules.synchrony import Synchrony
from distopt.training.pipeline.debugging import find_shapes
from distopt.training.pipeline.trial import exchange, trial_gradient
from distopt.training.plan.experiment import Experiment
from distopt.training.plan.program_cache import family, shared
from distopt.trees import tree_bytes


class Shapes(NamedTuple):
    """What travels, as trees of `jax.ShapeDtypeStruct`, found without touching a device."""

    params: Params
    message: Message
    reply: Reply
    center: Params | tuple[()]  # what workers fetch before a commit; () if they do not
    counted: tuple[int, int] | None = None  # bytes of a client's commit and reply, if workers send more than these
    periodic: tuple[PeriodicBytes, PeriodicBytes] = ((), ())  # what of a commit and of a reply is not always sent
    replaces_local: bool = False  # whether `adopt` replaces the state of the local method


def shapes(experiment: Experiment) -> Shapes:
    """Return the shapes of parameters, commits and replies of an experiment."""
    return _traced(experiment)[0]


def replies(experiment: Experiment) -> bool:
    """Return whether the server rule makes replies of its own; else workers get the center."""
    return _traced(experiment)[1]


def count_gradients(experiment: Experiment) -> int:
    """Return how many gradients a local step takes."""
    rules, method = experiment.method.optimizer, experiment.method.local
    if rules.worker.steps.gradient is None:
        return 1

    def trace() -> list[Any]:
        params, _ = experiment.problem.model.initial
        losses: list[Any] = find_shapes(
            experiment.spec.recipe, lambda p: trial_gradient(rules, p, method.init(p))[0], params
        )
        return losses

    return len(shared(experiment, "gradients of a step", trace))


def _traced(experiment: Experiment) -> tuple[Shapes, bool]:
    def of_family() -> tuple[Shapes, bool]:  # whose key takes longer to find
        return shared(experiment, "shapes", lambda: _trace(experiment), on=family(experiment))

    return shared(experiment, "shapes", of_family)


def _trace(experiment: Experiment) -> tuple[Shapes, bool]:
    rules = experiment.method.optimizer
    params, _ = experiment.problem.model.initial
    traced = find_shapes(experiment.spec.recipe, lambda p: exchange(rules, p, experiment.workers), params)
    layout = Shapes(params, traced.message, traced.reply, params if rules.worker.pull else ())
    own = traced
    if visits := rules.visits:
        own = find_shapes(experiment.spec.recipe, lambda p: exchange(visits.rules, p, experiment.workers), params)
        layout = layout._replace(counted=(tree_bytes(own.message), tree_bytes(own.reply)))
    periodic = measure_periodic(own.message), measure_periodic(own.reply)
    layout = layout._replace(periodic=periodic, replaces_local=own.local is not None)
    return layout, traced.told is not None


def traffic(layout: Shapes, synchrony: Synchrony) -> Traffic:
    """Return the bytes of messages with these shapes."""
    up, down = layout.counted or (tree_bytes(layout.message), tree_bytes(layout.reply))
    return Traffic(up, down, tree_bytes(layout.center), synchrony, layout.periodic)
