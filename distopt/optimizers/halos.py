"""HALoS: asynchronous at two levels, with momentum at the servers of the regions and at the one above them.

    a worker's commit:             yʳ ← DN(yʳ, −Δθᵏ),   θᵏ ← yʳ
    the K-th since the last merge: Γ = zʳ − yʳ goes to the global server,
                                   and region r does not wait for the reply
    it arrives there:              θ̃ ← DN(θ̃, Γ), which goes back
    the reply arrives in region r: yʳ ← (1 − α) yʳ + α θ̃,   zʳ ← yʳ

yʳ is the center of region r, zʳ what it was after the last merge, and DN a step of delayed Nesterov momentum as in
`async_diloco`, with a state at each server. What a region learns while its commit is on its way is in no Γ: it stays in
yʳ, with the weight 1 − α.

Family: hierarchical.
Use: Geo-distributed regions, whose workers should never wait for the slow links between them.
Example: local=adamw
Source: Kim et al., "HALoS: Hierarchical Asynchronous Local SGD over Slow Networks for Geo-Distributed Large Language
Model Training", 2025 (arXiv:2506.04531), as in the authors' code: `simulation/exec_halos.py`, `opt.py` and
`examples/run_halos.sh` in utnslab/halos.
Differences: learning rates are those that the code's optimizer gets; the script multiplies the ones it names by N. What
regions have not sent when training ends is sent then. There slower workers may take shorter windows, here all take λ
steps.
"""

import jax

from distopt.optimizers.async_diloco import async_diloco
from distopt.optimizers.parts import DELTA
from distopt.optimizers.parts.regions import in_regions, sizes
from distopt.rules import DistributedOptimizer, Params, Reply, State, Window
from distopt.settings import require_number, require_whole


def halos(
    *,
    regions: int,
    period: int,
    merge: float,
    learning_rate: float,
    momentum: float,
    refresh: int,
    global_learning_rate: float,
    global_momentum: float,
    global_refresh: int,
    workers: int,
) -> DistributedOptimizer:
    """Build HALoS.

    Args:
        regions: at least 1, and at most as many as workers.
        period: K ≥ 1, commits of workers between two merges and the next commit of their region's server.
        merge: 0 ≤ α ≤ 1, the share of the global center that a region adopts.
        learning_rate: the learning rate of the regional servers, > 0.
        momentum: the momentum of the regional servers, 0 ≤ μ < 1.
        refresh: N ≥ 1, commits per refreshment of that momentum.
        global_learning_rate: the learning rate of the global server.
        global_momentum: the momentum of the global server.
        global_refresh: N of the global server.
        workers: n.
    """
    sizes(regions, workers)
    require_whole("period", period)
    require_number("merge", merge, positive=False, most=1)
    for name, value in (("refresh", refresh), ("global_refresh", global_refresh)):
        require_whole(name, value)
    require_number("global_learning_rate", global_learning_rate)
    require_number("global_momentum", global_momentum, positive=False, most=1, below=True)

    def adopt(reply: Reply, window: Window, state: State) -> tuple[Params, State]:
        return jax.tree.map(lambda own, told: (1 - merge) * own + merge * told, window.end, reply), state

    inside = async_diloco(learning_rate=learning_rate, momentum=momentum, period=refresh, spread=0.0)
    above = async_diloco(
        learning_rate=global_learning_rate, momentum=global_momentum, period=global_refresh, spread=0.0
    )
    above = above._replace(worker=DELTA._replace(adopt=adopt))
    return in_regions(inside, above, regions=regions, period=period, waits=False)
