"""What the group `clients` asks of an optimizer's own rules: rounds of some clients, weights, windows of epochs.

    θ̃ is updated with   Σₖ pₖ mᵏ / Σₖ pₖ   in place of the mean of the messages, pₖ the client's share of the samples

Which clients these are, and their state, is no matter of the rules: see `distopt.training.plan.cohorts` and `visits`.

Source: H. B. McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized Data", 2017
(arXiv:1602.05629).
"""

import math
from collections.abc import Sequence

import jax
import jax.numpy as jnp

from distopt.rules import Above, Commits, DistributedOptimizer, Params, Planned, State, Update
from distopt.trees import norms


def participants(share: float, clients: int) -> int:
    """Return m = ⌊C n⌋, the clients of one round."""
    return math.floor(round(share * clients, 9))


def federated(
    optimizer: DistributedOptimizer,
    clients: int,
    share: float,
    epochs: float | None,
    *,
    is_weighted: bool,
    region_shares: Sequence[float] = (),
) -> DistributedOptimizer:
    """Return the optimizer for the settings of the group `clients`; with their defaults the optimizer itself.

    `region_shares` are the weights of regions, if it has any and they are known.

    Raises:
        ValueError: a share that selects nobody, or an optimizer that a setting does not suit.
    """
    if epochs is not None:
        optimizer = _in_epochs(optimizer, epochs)
    if share < 1:
        optimizer = _sampled(optimizer, share, clients)
    if not (is_weighted and is_weighable(optimizer)):
        return optimizer
    optimizer = _weighted(optimizer)
    if optimizer.above and region_shares:
        return optimizer._replace(above=_weigh_regions(optimizer.above, region_shares))
    return optimizer


def allow_missed_rounds(optimizer: DistributedOptimizer, clients: int) -> DistributedOptimizer:
    """Return the optimizer with its rules for sampled clients, if it has any, where every client has its own worker."""
    if (form := optimizer.sampled) is None:
        return optimizer

    def update(commits: Commits, state: State, center: Params) -> Update:
        if commits.share is None:
            commits = commits._replace(share=jnp.full(len(commits.worker), 1 / clients))
        return form.server.update(commits, state, center)

    server = optimizer.server.around(form.server.init, update)
    return optimizer._replace(worker=form.worker, server=server, weighs=form.weighs)


def is_weighable(optimizer: DistributedOptimizer) -> bool:
    """Return whether a server averages several commits of workers with their own samples, and can weight them."""
    if optimizer.synchrony.quorum == 1 or optimizer.peers or optimizer.worker.steps.passes:
        return False
    if not (optimizer.weighs or optimizer.server.mean_only):
        return False
    return is_weighable(optimizer.above.rules) if optimizer.above else True


def _in_epochs(optimizer: DistributedOptimizer, epochs: float) -> DistributedOptimizer:
    """Return the optimizer without a plan of its own for the length of windows."""
    if why := _unplanned(optimizer):
        raise ValueError(f"epochs={epochs:g}: {why}; set clients.epochs=null, or choose fedavg")
    if optimizer.worker.steps.until is None:
        return optimizer
    return _planned(optimizer, None, f"clients.epochs={epochs:g} sets the windows; the optimizer does not shorten them")


def _sampled(optimizer: DistributedOptimizer, share: float, clients: int) -> DistributedOptimizer:
    """Return the optimizer with a worker for each client of a round."""
    synchrony = optimizer.synchrony
    names_workers = synchrony.groups or synchrony.start_after or synchrony.bound is not None
    spans_windows = synchrony.fetch > 1 or synchrony.overlap or optimizer.worker.pull
    if names_workers or spans_windows or optimizer.peers or optimizer.above:
        cause = "it needs workers that stay, and a sampled client leaves after one commit"
        raise ValueError(f"share={share:g}: {cause}; set clients.share=1, or choose fedavg or fedbuff, for example")
    if why := _unplanned(optimizer):
        raise ValueError(f"share={share:g}: {why}; set clients.share=1, or choose fedavg")
    if not (size := participants(share, clients)):
        least = math.ceil(1e6 / clients) / 1e6
        raise ValueError(f"share={share:g} selects none of {clients:,} clients; set clients.share={least:g} or more")
    if (form := optimizer.sampled) is not None:
        optimizer = optimizer._replace(worker=form.worker, server=form.server, weighs=form.weighs)
    until = optimizer.worker.steps.until
    if isinstance(until, Planned) and until.steps(100, 1, 1.0) != until.steps(100, 1, 0.5):
        plan = Planned(lambda window, sequence, speed: until.steps(window, sequence, 1.0))
        optimizer = _planned(optimizer, plan, f"clients.share={share:g}: slower clients do not get shorter windows")
    return optimizer._replace(workers=size)


def _unplanned(optimizer: DistributedOptimizer) -> str | None:
    """Return why the steps of a client's window cannot be known beforehand; None if they can."""
    steps = optimizer.worker.steps
    if steps.passes:
        return "its workers take portions of all data, and have no samples of their own"
    return None if steps.until is None or isinstance(steps.until, Planned) else "its windows may end after any step"


def _planned(optimizer: DistributedOptimizer, until: Planned | None, warning: str) -> DistributedOptimizer:
    """Return the optimizer with another plan for its windows, of which it warns."""
    worker = optimizer.worker._replace(steps=optimizer.worker.steps._replace(until=until))
    return optimizer._replace(worker=worker, warnings=lambda n, window: [warning, *optimizer.warnings(n, window)])


def _weighted(optimizer: DistributedOptimizer) -> DistributedOptimizer:
    """Return the optimizer whose messages are scaled, so that their mean is the weighted one."""
    if optimizer.weighs:
        return optimizer
    server = optimizer.server

    def update(commits: Commits, state: State, center: Params) -> Update:
        if commits.share is None:
            return server.update(commits, state, center)
        relative = commits.share / jnp.max(commits.share)  # so that equal shares change no bit
        scale = relative / jnp.mean(relative)
        scaled = jax.tree.map(lambda m: m * scale.astype(m.dtype).reshape(-1, *[1] * (m.ndim - 1)), commits.message)
        result = server.update(commits._replace(message=scaled), state, center)
        return result._replace(norm=norms(commits.message))

    return optimizer._replace(server=server.around(server.init, update))


def _weigh_regions(above: Above, shares: Sequence[float]) -> Above:
    """Return the global rules with a weight for the commits of each region."""
    rules = _weighted(above.rules)
    server = rules.server

    def update(commits: Commits, state: State, center: Params) -> Update:
        share = jnp.asarray(shares, jnp.float32).at[commits.worker].get(mode="clip")
        return server.update(commits._replace(share=share), state, center)

    return above._replace(rules=rules._replace(server=server.around(server.init, update)))
