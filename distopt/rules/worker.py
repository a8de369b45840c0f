"""The worker's half of an optimizer: its window, its commit, and how it adopts a reply."""

from collections.abc import Callable, Mapping
from typing import Any, Literal, NamedTuple

import jax

from distopt import compat
from distopt.rules.pytrees import Message, Params, Reply, State
from distopt.rules.windows import Judged, Until

CommitKind = Literal[
    "delta",
    "gradient",
    "parameters",
    "elastic",
    "difference",
    "sums",
    "several",
    "encoded",
    "encoded elastic",
    "periodic",
]
"""What a message is.

| kind | message |
|---|---|
| `delta`, `gradient` | local updates or gradients, a pytree like the parameters that the server adds up |
| `parameters` | where the worker is |
| `elastic` | where the worker is; the reply is E, which the center gains, θ̃ ← θ̃ + Σ E, and the worker loses |
| `difference` | E itself, which the worker loses when it adopts the reply: `adopt` returns θᵏ − E |
| `sums` | sums of gradients and losses over a portion of the data, which must not be changed |
| `several` | several pytrees that belong together, such as an update and a gradient, which must not be changed |
| `periodic` | the same, of which some are `Periodic`; windows then have their `number` |
| `encoded` | a compressed delta or gradient, which must not be changed |
| `encoded elastic` | a compressed exchange of the kind `elastic` or `difference`, which must not be changed |
"""


class Client(NamedTuple):
    """For whom a worker takes a window, where clients are sampled or weighted."""

    number: Any  # int32, shape ()
    share: Any  # pₖ, its weight; those of all clients add up to 1; float32, shape ()
    following: Any  # the worker's client in the next round; int32, shape ()


class Seat(NamedTuple):
    """The parameters and the stored states with which a sampled client starts its window."""

    params: Params
    local: Any  # the state of the local method; None if it is not kept
    rule: State


class Window(NamedTuple):
    """What a worker did since it last adopted a reply."""

    start: Params  # θᵏ when the window opened
    end: Params  # θᵏ now
    steps: jax.Array  # λ, local steps really taken; int32, shape ()
    gradient: Params | None = None  # Σ of the window's mini-batch gradients, if the worker rule asks for it
    local: Any = None  # θᵏ's state of the local method, if `DistributedOptimizer.local` is set; also in `adopt`
    key: Any = None  # for random numbers in `commit`; a function of (seed, worker, step)
    center: Params | None = None  # θ̃ fetched after the last step, if the worker rule pulls before it commits
    loss: Any = None  # Σ of the window's mini-batch losses, each before its step; shape ()
    statistics: Mapping[str, jax.Array] | None = None  # of θᵏ's model by name, if commits carry them
    client: Client | None = None  # if clients are sampled or weighted
    rate: Any = None  # η, the learning rate of its first step, with the schedule; shape ()
    number: Any = None  # i = 1, 2, … among the worker's windows, if messages are `periodic`; int32, shape ()


class Adopted(NamedTuple):
    """What `adopt` returns in place of the parameters, to replace the state of the local method as well."""

    params: Params
    local: Any  # like `Window.local`


class Step(NamedTuple):
    """A local step before its gradient is taken; see `Steps.gradient`."""

    params: Params  # θᵏ now
    start: Params  # θᵏ when the window opened
    gradient_at: Callable[[Params], Params]  # from any point to the gradient there, on this step's batch and dropout
    local: Any  # the state of the local method
    rate: Any  # η of this step, with the schedule; shape ()
    key: Any  # for random numbers; a function of (seed, worker, step)


def _no_state(params: Params) -> State:
    """Return the state of a rule that remembers nothing."""
    del params
    return ()


def _unchanged(params: Params, state: State) -> State:
    """Return the state of a rule that need not know where its worker starts over."""
    del params
    return state


class Pass(NamedTuple):
    """A pass over the data in P fixed portions of λ batches; a worker trains on the portion that its state names."""

    portions: int  # P, the same for all workers
    portion: Callable[[State, jax.Array], jax.Array]  # state of the worker rule, worker → the portion it takes


class Steps(NamedTuple):
    """What a worker does inside its window."""

    takes: Literal["local", "gradients", "both"] = "local"
    """`local`: steps of the local method. `gradients`: none, θᵏ stays; gradients are summed into `Window.gradient`.
    `both`: steps, and the sum of the gradients along them."""
    until: Until = None  # when the window ends; None: after λ steps
    correct: Callable[[Params, Params, Params, State], Params] | None = None
    """From g, θ, θᵏ at the start of the window and the rule's state to what the local method gets for g."""
    passes: Pass | None = None  # None: each worker draws from its own shard
    gradient: Callable[[Step, State], Params] | None = None
    """From a step and the rule's state to its gradient g; None: `step.gradient_at(step.params)`.

    The first call of `gradient_at` gives the step's loss and batch statistics. A simulation charges the time of a step
    for each call."""

    def within(self, inner: Callable[[State], State]) -> "Steps":
        """Return the same steps for a worker in whose state `inner` finds that of the rule."""
        steps = self
        if isinstance(until := self.until, Judged):
            steps = steps._replace(
                until=Judged(lambda window, g, state: until.ends(window, g, inner(state)), until.plan)
            )
        if correct := self.correct:
            steps = steps._replace(correct=lambda g, params, start, state: correct(g, params, start, inner(state)))
        if gradient := self.gradient:
            steps = steps._replace(gradient=lambda step, state: gradient(step, inner(state)))
        if passes := self.passes:
            portion = passes.portion
            steps = steps._replace(passes=Pass(passes.portions, lambda state, worker: portion(inner(state), worker)))
        return steps


@compat.old_fields
class WorkerRule(NamedTuple):
    """The worker's half: what it sends at the end of a window, and how it goes on from the reply."""

    commit: Callable[[Window, State], tuple[Message, State]]
    adopt: Callable[[Reply, Window, State], tuple[Params, State]]  # or `Adopted` in place of the parameters
    init: Callable[[Params], State] = _no_state
    sends: CommitKind | None = None  # what a message is; None: unknown, so nothing else may change messages
    steps: Steps = Steps()
    pull: bool = False  # fetch the center before each commit: `Window.center`; staleness counts from there
    rejoin: Callable[[Params, State], State] = _unchanged  # θ̃ pulled without a commit, state → state

    @property
    def conserves(self) -> bool:
        """Whether θ̃ + Σ θᵏ changes by local steps alone: checked in every run, see `metrics.conservation`."""
        return self.sends in ("elastic", "difference", "encoded elastic")
