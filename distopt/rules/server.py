"""The server's half of an optimizer: from the commits of a quorum to an update of the center."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import jax

from distopt import compat
from distopt.declarations import Declared, declared
from distopt.rules.pytrees import Message, Params, Reply, State

NOBODY = 2**31 - 1
"""The worker of an update without commits: beyond all rows, so that JAX drops what is written at its place."""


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
        return self._replace(update=Declared(self.update, mean_only, elementwise, self.per_client))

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

    @property
    def per_client(self) -> bool | None:
        """Whether it keeps state for each client; see `DistributedOptimizer.declare_per_client`."""
        return declared(self.update).per_client
