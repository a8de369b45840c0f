"""The interface: a distributed optimizer is a worker rule, a server rule and a synchrony.

A worker opens a window at its parameters θᵏ, takes λ local steps, and turns what it did into a message (`commit`). The
server folds the messages of a quorum of workers into one update of the center θ̃ (`update`). Each committer then turns
the reply into the parameters its next window starts from (`adopt`). Launchers call these functions and never ask which
algorithm they belong to. Rules are pure functions; parameters, messages, replies and states are pytrees of arrays.
"""

from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter
from typing import Any, Literal, NamedTuple

import jax
import numpy as np
import optax

from distopt import compat
from distopt.declarations import Declared, declared
from distopt.rules.periodic import Periodic
from distopt.rules.synchrony import ALL, ASYNCHRONOUS, BARRIER, Synchrony
from distopt.rules.windows import Judged, Planned, Until, WhenFree
from distopt.topologies import Topology
from distopt.trees import mean_rows

__all__ = [
    "ALL",
    "ASYNCHRONOUS",
    "BARRIER",
    "NOBODY",
    "Above",
    "Adopted",
    "Carried",
    "Client",
    "CommitKind",
    "Commits",
    "DistributedOptimizer",
    "Evaluated",
    "Judged",
    "Links",
    "Meetings",
    "Message",
    "Needs",
    "Params",
    "Pass",
    "Periodic",
    "Planned",
    "Reply",
    "Result",
    "Rounds",
    "Seat",
    "ServerRule",
    "State",
    "Statistic",
    "Step",
    "Steps",
    "Synchrony",
    "Until",
    "Update",
    "Visits",
    "WhenFree",
    "Window",
    "WorkerRule",
    "any_graph",
]

NOBODY = 2**31 - 1
"""The worker of an update without commits: beyond all rows, so that JAX drops what is written at its place."""

Params = Any
State = Any
Message = Any
Reply = Any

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
    rate: Any = None  # η, the learning rate of its first step, with the schedule; shape (); None if the rule pulls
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


class Links(NamedTuple):
    """Whom each of q committers hears among the neighbours: D messages, its own first.

    A shorter list is filled up with the worker itself, at weight 0.
    """

    sources: jax.Array  # workers; int32, shape (q, D)
    weights: jax.Array  # of their messages, a row of the mixing matrix W; float32, shape (q, D)


class Commits(NamedTuple):
    """The q commits of one update, ordered by worker."""

    worker: jax.Array  # int32, shape (q,)
    staleness: jax.Array  # τ, updates applied since each worker's last pull; int32, shape (q,)
    message: Message  # every leaf has a leading axis q
    pulled: Params  # the center each worker pulled last; every leaf has a leading axis q
    steps: Any = None  # λ, local steps in the window of each commit; int32, shape (q,)
    links: Links | None = None  # whom each committer hears, if workers exchange with neighbours
    share: Any = None  # pₖ of each, see `Client`, if clients are sampled or weighted; `worker` then has the clients


class Update(NamedTuple):
    """The result of one update: the new center and state, and the replies to the committers."""

    center: Params
    state: State
    replies: Reply | None = None  # leading axis q; None: every committer adopts the new center
    metrics: Mapping[str, jax.Array] = {}  # scalars, or one value per commit, shape (q,)
    norm: jax.Array | None = None  # ‖commit‖₂ of each, shape (q,), if messages are encoded; None: of the message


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


@compat.old_fields
class ServerRule(NamedTuple):
    """The server's half: fold the commits of a quorum into the center.

    An update whose messages are all zero counts as an update. It moves the center only by what the rule has kept from
    earlier ones. The server uses such updates to keep the place of refused commits within a `period`, and to apply the
    rest of a `period` at the end. Their worker is `NOBODY`.
    """

    init: Callable[[Params, int], State]  # θ̃₀, number of workers
    update: Callable[[Commits, State, Params], Update]

    def declare(self, *, mean_only: bool | None = None, elementwise: bool | None = None) -> "ServerRule":
        """Return the rule with what it promises about its update; `distopt.testing.check` verifies both.

        They belong to this very `update`: a rule that wraps or replaces it is undeclared (None) again.

        Args:
            mean_only: center, state and replies depend on the messages through their mean alone, and all committers
                get the same reply. Then it may be all-reduced, and a robust fold may replace the mean.
            elementwise: each parameter is updated from its own coordinate of messages and state, whatever array it is
                in. Then it may be sharded over several servers.
        """
        return self._replace(update=Declared(self.update, mean_only, elementwise))

    def around(self, init: Callable[[Params, int], State], update: Callable[..., Update]) -> "ServerRule":
        """Return a rule that wraps this one, and keeps its declarations because it breaks neither."""
        return ServerRule(init, update).declare(mean_only=self.mean_only, elementwise=self.elementwise)

    @property
    def mean_only(self) -> bool | None:
        """Whether the update may be all-reduced; see `declare`."""
        return declared(self.update).mean_only

    @property
    def elementwise(self) -> bool | None:
        """Whether the update may be sharded; see `declare`."""
        return declared(self.update).elementwise


Needs = Callable[[Topology, Sequence[int]], str | None]
"""From a graph and the workers in it that have budget left to what a method lacks there, and the way out, in words.

None: nothing. Each such set of workers of a run is asked about before it starts.
"""


def any_graph(topology: Topology, present: Sequence[int]) -> None:
    """Lack nothing in any graph."""
    del topology, present


class Rounds(NamedTuple):
    """Workers exchange with neighbours in rounds; each waits for the messages of its own neighbours, and for no others.

    With its commit number t worker k hears its neighbours' commits number t, and its own.
    """

    mix: Callable[[Message, jax.Array], Reply]  # D messages (leading axis), their weights (D,) → the reply
    lag: int = 0  # V: what neighbours sent V rounds ago is heard instead; nothing in the first V rounds
    whole: int | None = None  # every so many rounds everybody hears everybody, at equal weights
    needs: Needs = any_graph
    decode: Callable[[Message, Params], Any] | None = None  # message, like θ → what it encodes, whose norm is recorded
    push_sum: bool = False  # messages are mass: what is sent leaves its worker, also while nothing arrives yet
    doubts: Needs = any_graph  # like `needs`, but its words are a warning, and the run goes ahead
    average: Callable[[State], Params] | None = None  # set by `evaluate.average`: from a worker's state, its own one


class Meetings(NamedTuple):
    """A worker that commits meets one neighbour, drawn anew each time, which does not stop for it.

    Every worker has a value that others may change while it computes; it begins as the initial parameters.
    """

    meet: Callable[[Params, Params, Message, jax.Array], tuple[Params, Params]]
    """Own value, the other's, the commit, the other's share of a mean → both values; alone it meets itself at 0."""
    needs: Needs = any_graph


class Above(NamedTuple):
    """A server above those of regions: each group of workers (`Synchrony.groups`) has a server and a center of its own.

    The servers of regions are the workers of this one. What it makes of their commits is evaluated and kept.
    """

    rules: "DistributedOptimizer"  # in a window of which a region's server makes updates instead of local steps
    period: int  # K, updates of a region between two of its commits
    waits: bool  # whether a region that has committed makes no update until it has adopted the reply


class Result(NamedTuple):
    """What is evaluated and kept instead of the center."""

    of: Callable[[State], Params]  # from the state of the server rule
    members: bool = False  # every leaf has a leading axis: members of an ensemble whose predictions are averaged

    def within(self, inner: Callable[[State], State]) -> "Result":
        """Return the same for a server in whose state `inner` finds that of the rule."""
        return self._replace(of=lambda state: self.of(inner(state)))


class Statistic(NamedTuple):
    """A running statistic of a model before training; hashable."""

    name: str  # of the leaf in the model state
    dtype: str
    shape: tuple[int, ...]
    values: bytes

    @property
    def array(self) -> np.ndarray:
        """Return its values."""
        return np.frombuffer(self.values, self.dtype).reshape(self.shape)


class Carried(NamedTuple):
    """The running statistics of models, which commits carry beside their messages, and no rule reads."""

    statistics: tuple[Statistic, ...]
    of: Callable[[State], Mapping[str, jax.Array]]  # from the state of the server rule: what evaluations use, by name
    each: bool  # whether that has a leading axis of workers


class Visits(NamedTuple):
    """What launchers need to know where workers train for clients that are sampled or weighted."""

    rules: "DistributedOptimizer"  # as the clients follow them; only their messages count as traffic
    local: optax.GradientTransformation | None  # whose state is kept for absent clients
    seat: Callable[[State, int], Seat | None]  # server's state, worker → where its window opened; None: at the center


class Evaluated(NamedTuple):
    """What is evaluated and kept, if that is more than parameters."""

    params: Params
    statistics: Mapping[str, jax.Array] | None = None  # that commits carried
    average: Params | None = None  # of the parameters, over the updates


def _no_warnings(workers: int, window: int) -> list[str]:
    """Return the warnings of an optimizer that has no known bounds."""
    del workers, window
    return []


@compat.old_fields
class DistributedOptimizer(NamedTuple):
    """A distributed optimizer: who computes what, and when commits make an update.

    If the synchrony may hold workers back, every reply is the center: `Update.replies` is None. If it may drop commits,
    that is so, or an update replies the same to all; who is dropped gets the reply of the last update.
    """

    worker: WorkerRule
    server: ServerRule
    synchrony: Synchrony = ASYNCHRONOUS
    local: optax.GradientTransformation | None = None  # what its workers run; None: the configured one
    workers: int | None = None  # the most workers the method can use; None: any number
    warnings: Callable[[int, int], list[str]] = _no_warnings  # n, λ → which known bounds of stability are exceeded
    result: Result | None = None  # None: the center is evaluated and kept
    carried: Carried | None = None  # set by `model.statistics`, see `optimizers.parts.carried`
    average: Callable[[State], Params] | None = None  # set by `evaluate.average`, see `optimizers.parts.averaged`
    peers: Rounds | Meetings | None = None
    """How workers exchange with neighbours; None: they exchange with a server.

    `server` is then the same exchange as one rule, for launchers that hold all workers in one process. The mean of the
    workers' parameters, in meetings of their values, is evaluated and kept."""

    above: Above | None = None  # the workers' servers are those of regions, and exchange with one above them

    weighs: bool = False  # its server rule weights commits by `Commits.share` itself
    sampled: "DistributedOptimizer | None" = None  # its rules where clients are sampled, if these are others
    visits: Visits | None = None  # set by the group `clients`, see `distopt.training.pipeline.visits`
    after_loss: str | None = None
    """How a worker that has left still distorts training, in words for a warning; None: the others forget it."""

    @property
    def pulls_apart(self) -> bool:
        """Whether workers may pull the center at another moment than with the reply to a commit."""
        return self.worker.pull or self.synchrony.bound is not None or self.synchrony.rejoins

    @property
    def evaluated_words(self) -> str:
        """What is evaluated and kept, in words that follow `the`."""
        if self.peers is not None:
            return "workers' mean"
        return "ensemble" if self.result and self.result.members else "center"

    @property
    def keeps_more(self) -> bool:
        """Whether what is evaluated and kept depends on the state of the server rule."""
        return any(part is not None for part in (self.result, self.carried, self.average))

    def wrapped(self, server: ServerRule, **others: Any) -> "DistributedOptimizer":
        """Return the optimizer with a server rule whose state has the former one in its field `rule`."""
        inner, average, carried = attrgetter("rule"), self.average, self.carried
        return self._replace(
            server=server,
            result=self.result and self.result.within(inner),
            average=None if average is None else lambda state: average(inner(state)),
            carried=None if carried is None else carried._replace(of=lambda state: carried.of(inner(state))),
        )._replace(**others)

    def evaluated(self, center: Params, state: State) -> Params | Evaluated:
        """Return what is evaluated and kept, given θ̃ and the state of the server rule."""
        params = center if self.result is None else self.result.of(state)
        if self.carried is None and self.average is None:
            return params
        return Evaluated(params, self.carried and self.carried.of(state), self.average and self.average(state))

    def evaluate_replicas(self, params: Params, read_states: Callable[[], State]) -> Params | Evaluated:
        """Return what is evaluated of gossip without a `result`, given all workers' parameters and rule states."""
        if not isinstance(self.peers, Rounds) or self.peers.average is None:
            return params
        return Evaluated(params, average=mean_rows(self.peers.average(read_states())))
