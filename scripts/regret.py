"""How close `distopt tune` gets to the best setting of a dense search: `python -m scripts.regret words`.

The reference is the best of 500 quasi-random settings per optimizer, in ranges four times as wide as the declared
ones, and of all that the searches under test found. Every candidate is measured with the same fresh seeds. Regret is a
search's time to the target over the reference's. A pair of optimizers is clearly different if their references differ
by more than 25 %. Finished runs are not repeated; `words` takes about an hour on two cores.
"""

import argparse
from itertools import combinations
from pathlib import Path

import numpy as np
import pandas as pd

from distopt import process
from distopt.config.spaces import Range
from distopt.runner.display import Terminal
from distopt.tuning import settings as tuning
from distopt.tuning.contenders import Contender, as_point, as_words, contenders
from distopt.tuning.pool import Pool
from distopt.tuning.protocol import goal_of, tune
from distopt.tuning.search import Search, Task
from distopt.tuning.tuned import Tuned, Words, by_label, ranked

OPTIMIZERS = "optimizer=synchronous,averaging,diloco,fedopt,scaffold,downpour,agn,adag"
WORKLOADS = {
    "words": "experiment=study/words epochs=null stop.seconds=5 metric=suboptimality target=0.02",
    "mnist": "experiment=study/mnist steps=null stop.seconds=10 target=0.94",
}
WIDER, CLEAR, FINALISTS = 4, 1.25, 8


def dense(contender: Contender, count: int) -> list[Words]:
    """Return quasi-random valid settings in widened ranges; the inner optimizers share them."""
    from scipy.stats.qmc import Halton

    found = []
    for each in (variants := (contender, *contender.variants)):
        ranges = {key: dimension for key, dimension in each.space.items() if isinstance(dimension, Range)}
        for shares in Halton(len(ranges), seed=0).random(count // len(variants)):
            point = {key: _at(dimension, share) for (key, dimension), share in zip(ranges.items(), shares, strict=True)}
            found.append(as_words(as_point(each.inner) | point))
    return [words for words in dict.fromkeys(found) if contender.accepts(words)]


def _at(dimension: Range, share: float) -> str:
    if not dimension.log:
        return dimension.word(dimension.low + share * dimension.width)
    low, high = max(1.0, dimension.low) if dimension.whole else dimension.low / WIDER, dimension.high * WIDER
    return dimension.word(low * (high / low) ** share)


def reference(task: Task, count: int, found: list[Tuned], console: Terminal) -> list[float]:
    """Return the reference's time, and then that of each search's setting, all with the first search's final seeds."""
    search, chosen = Search(task, console), [each.chosen for each in found]
    for words in [*filter(None, chosen), *dense(task.contender, count)]:  # good ones first, so that others are pruned
        search.attempt([words], "dense")
    best = [trial.words for trial in ranked(search.trials.values(), task.goal)[:FINALISTS]]
    times = {words: task.goal.value(search.report(words).final) for words in dict.fromkeys([*best, *chosen])}
    return [min(times.values()), *(times[words] for words in chosen)]


def summary(times: pd.DataFrame) -> str:
    """Return regret and the order of clear pairs; rows are optimizers, and the first column is the reference."""
    best, found = times.iloc[:, 0], times.iloc[:, 1:]
    regret = found.div(best, axis=0)[np.isfinite(best)]
    pairs = [(a, b) for a, b in combinations(best.sort_values().index, 2) if best[b] > CLEAR * best[a]]
    right = np.mean([found.loc[a] < found.loc[b] for a, b in pairs]) if pairs else float("nan")
    return f"median regret {np.median(regret):.2f}; {right:.0%} of {len(pairs)} clear pairs in the right order"


def main() -> None:
    """Tune three times, search densely, and print the times and the summary."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=WORKLOADS)
    parser.add_argument("overrides", nargs="*", help="as for `distopt tune`, such as cluster=wan")
    parser.add_argument("--dense", type=int, default=500, help="settings per optimizer")
    args = parser.parse_intermixed_args()
    process.set_up()
    common = [OPTIMIZERS, "workers=8", "searches=3", "processes=2", f"output={Path('results/regret') / args.workload}"]
    settings, words = tuning.read([*common, *WORKLOADS[args.workload].split(), *args.overrides])
    tuned, console = contenders(words), Terminal()
    goal, searches = tune(tuned, settings, goal_of(tuned, settings), console)
    alone, grouped = settings._replace(processes=1, sampler=tuning.COORDINATE), by_label(searches)
    with Pool(settings.processes, console) as pool:
        rows = pool.map(reference, [(Task(each, alone, goal), args.dense, grouped[each.label]) for each in tuned])
    times = pd.DataFrame(rows, [*grouped], ["reference", *(f"search {i + 1}" for i in range(settings.searches))])
    print(times.round(3).to_string(), summary(times), sep="\n")


if __name__ == "__main__":
    main()
