"""The best time of each method on a grid of networks, by re-timing."""

from collections.abc import Mapping, Sequence

import numpy as np
import pandas as pd

from distopt.advice.search.candidates import Candidate, Retimed
from distopt.advice.search.question import Question
from distopt.advice.search.timing import Network, Timing
from distopt.cluster.settings import slower
from distopt.training.plan.step_time import proxy_scale

LATENCIES = (1e-4, 0.01, 0.05)  # seconds: inside a data centre, a country, and between continents
SLOWEST, FASTEST = 300, 0.03  # steps that sending the model takes at the ends of the grid
COMMITS = 300  # that are simulated for each point
COLUMNS = ["optimizer", "bytes_per_s", "latency_s", "time_to_target_s", "accuracy", "setting"]


def own_network(timing: Timing) -> Network:
    """Return the user's links, or the slowest of them."""
    link = timing.model.links.slowest(slower(timing.model.up, timing.model.down))
    return Network(float(f"{link.bytes_per_s * proxy_scale(timing.experiment):.6g}"), link.latency_s)


def bandwidths(timing: Timing) -> list[float]:
    """Return the user's bandwidth, and 1 and 3 times the powers of ten in bit/s over which methods change places."""
    own = own_network(timing).bytes_per_s
    even = 4 * timing.experiment.problem.parameters * proxy_scale(timing.experiment) / timing.model.plain_step_s
    rates = (digit * 10.0**power / 8 for power in range(16) for digit in (1, 3))
    return sorted({rate for rate in rates if even / SLOWEST <= rate <= even / FASTEST} | {own} - {np.inf})


def fastest(own: Sequence[Candidate], networks: Sequence[Network], seeds: Sequence[int], commits: int) -> list[Retimed]:
    """Return a method's best candidate on each of some networks, which get slower and slower."""
    least, found = [0.0] * len(own), []
    for network in networks:
        tried: list[Retimed] = []
        for i in np.argsort(least, kind="stable").tolist():
            if all(least[i] < each.seconds for each in tried):  # a slower network makes nobody faster
                tried.append(own[i].retimed(seeds, network, commits))
                least[i] = tried[-1].seconds
        found.append(min(tried, key=lambda each: each.seconds))
    return found


def grid(
    question: Question, timing: Timing, candidates: Mapping[str, Sequence[Candidate]], seeds: range
) -> pd.DataFrame:
    """Return `COLUMNS` for every method that can be re-timed."""
    rows = []
    for label, every in candidates.items():
        if not (own := [each for each in every if each.accuracy != "unknown"]):
            continue
        typical = _median_seeds(own, seeds)
        for latency_s in sorted({*LATENCIES, own_network(timing).latency_s}):
            networks = [Network(rate, latency_s) for rate in reversed(bandwidths(timing))]
            for network, best in zip(networks, fastest(own, networks, typical, COMMITS), strict=True):
                setting = str(question.spell_method(best.candidate.method, best.setting))
                rows.append((label, *network, best.seconds, best.candidate.accuracy, setting))
    return pd.DataFrame(rows, columns=COLUMNS)


def _median_seeds(own: Sequence[Candidate], seeds: Sequence[int]) -> list[int]:
    """Return the one or two seeds that give a method's median time on the user's network; all would take too long."""
    best = min((each.retimed(seeds, commits=COMMITS) for each in own), key=lambda each: each.seconds)
    order = sorted(seeds, key=lambda seed: best.timing.seconds(best.candidate.updates, seed, COMMITS))
    return order[(len(order) - 1) // 2 : len(order) // 2 + 1]
