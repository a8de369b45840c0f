"""Every column of results that people read: its key in CSV and JSON, its heading, its unit and what it means."""

from enum import Enum, auto
from typing import NamedTuple

from distopt.schema.costs import COSTS, TIME


class Unit(Enum):
    """How the values of a column are written."""

    NUMBER = auto()  # with `[low, high]`
    MEAN = auto()  # with `± half`, since Student's interval is symmetric
    RATIO = auto()  # the reference's 1 needs no interval
    COUNT = auto()
    MEDIAN_COUNT = auto()  # may lie between two counts
    SHARE = auto()
    BYTES = auto()
    SPREAD = auto()
    WORDS = auto()


class Column(NamedTuple):
    """A column. Only narrow tables keep the line break in its heading."""

    heading: str
    unit: Unit = Unit.NUMBER
    explanation: str = ""
    needs_target: bool = False


_UPDATES = "updates of the center, or gossip rounds or pairwise exchanges"
#: of the full table, in the order of the report
OF_CONFIGURATIONS = {
    "seeds": Column("n", Unit.COUNT, "seeds: runs that differ in nothing else"),
    "runs": Column("runs", Unit.COUNT, "with the repetitions of a seed on the wall clock, which count as their mean"),
    "status": Column("status", Unit.WORDS, "how training ended"),
    "health": Column("health", Unit.WORDS, "what the loss curves say, such as converged or unstable"),
    "final": Column("final", Unit.MEAN, "value at the end, mean over seeds"),
    "best": Column("best", Unit.MEAN, "best value, mean over seeds"),
    "time_to_target_s": Column("time to\ntarget (s)", Unit.NUMBER, "median over seeds", needs_target=True),
    "time_to_hold_s": Column("time to\nhold (s)", Unit.NUMBER, "from which the target holds", needs_target=True),
    "lost_target": Column("lost\ntarget", Unit.WORDS, "half of the seeds or more reached it, but have not held it"),
    "slowdown": Column("slowdown", Unit.RATIO, "cost over that of the best optimizer on the same workload"),
    "success_rate": Column("reached", Unit.SHARE, "share of the runs that reach the target", needs_target=True),
    "hold_rate": Column("held", Unit.SHARE, "share of the seeds that hold the target", needs_target=True),
    "refused_share": Column("refused", Unit.SHARE, "commits that were refused for their content, over all commits"),
    "reference": Column("reference", Unit.WORDS, "what efficiencies and difference are relative to"),
    "te_target": Column("TE\n(target)", Unit.NUMBER, "temporal efficiency, by the times to target", needs_target=True),
    "te_area": Column("TE\n(area)", Unit.RATIO, "temporal efficiency, by the areas under the curves"),
    "difference": Column("final,\ndifference", Unit.MEAN, "final value less that of the reference, paired by seed"),
    "verdict": Column("final,\nverdict", Unit.WORDS, "on that difference: ahead, behind, level or open"),
    "updates_to_target": Column("updates\nto target", Unit.MEDIAN_COUNT, f"{_UPDATES}, median", needs_target=True),
    **{
        kind.column: Column(f"{kind.noun}\nto hold", Unit.BYTES if kind.is_traffic else Unit.NUMBER, kind.title, True)
        for axis, kind in COSTS.items()
        if axis != TIME
    },
    "se_target": Column("SE", Unit.NUMBER, "statistical efficiency, by the updates to target", needs_target=True),
    "samples_per_s": Column("samples/s", Unit.NUMBER, "samples processed by all workers per second of training"),
    "staleness_mean": Column("staleness", Unit.NUMBER, "updates between a worker's pull and its commit, mean"),
    "server_busy": Column("server\nbusy", Unit.SHARE, "share of the time in which the server worked on commits"),
    "worker_wait": Column("workers\nwait", Unit.SHARE, "share of the workers' time between two windows"),
    "useful_share": Column("useful\ntime", Unit.SHARE, "share of the workers' time, with absences, in applied windows"),
    "consensus_distance_final": Column("consensus\ndistance", Unit.NUMBER, "of the workers from their mean, final RMS"),
    "bytes_up": Column("sent\nup", Unit.BYTES, "bytes that workers send"),
    "bytes_down": Column("sent\ndown", Unit.BYTES, "bytes that workers receive"),
    "bytes_per_s_mean": Column("bytes/s", Unit.BYTES, "total bandwidth, both directions, mean over the run"),
    "bytes_per_s_peak": Column("bytes/s,\npeak", Unit.BYTES, "the most within the time of a local step"),
    "hidden_share": Column("exchange\nhidden", Unit.SHARE, "share of the exchanges' seconds in which workers computed"),
    "wide_up": Column("between\nregions, up", Unit.BYTES, "bytes that regional servers send to the global one"),
    "wide_down": Column("between\nregions, down", Unit.BYTES, "bytes that regional servers receive"),
}
COLUMNS = OF_CONFIGURATIONS | {
    "final_std": Column("std", Unit.SPREAD),
    "time_resolution_s": Column("resolution\n(s)"),
    "implicit_momentum": Column("implicit\nmomentum"),
    # single runs
    "seed": Column("seed", Unit.COUNT, "decides initial parameters and batches"),
    "time_s": Column("time (s)", Unit.NUMBER, "training time on the run's clock"),
    "updates": Column("updates", Unit.COUNT, _UPDATES),
    "commits": Column("commits", Unit.COUNT),
    "samples": Column("samples", Unit.COUNT),
    "bytes": Column("bytes", Unit.BYTES),
    "epochs": Column("epochs", Unit.NUMBER, "passes over the data set, summed over all workers"),
    "total_s": Column("cost (s)", Unit.NUMBER, "wall time of the run, with start-up, compilation and evaluation"),
    "started": Column("started", Unit.WORDS, "when the run began"),
    # profiles and sensitivity
    "fastest_share": Column("fastest\nin", Unit.SHARE),
    "reached_share": Column("reached\nin", Unit.SHARE),
    "ran": Column("ran\nin", Unit.COUNT),
    "settings": Column("settings\ntried", Unit.COUNT),
    "best_setting": Column("with", Unit.WORDS),
    "within_0.01": Column("within\n1 %", Unit.SHARE),
    "within_0.05": Column("within\n5 %", Unit.SHARE),
    "within_0.25": Column("within\n25 %", Unit.SHARE),
    "within_1": Column("within\n100 %", Unit.SHARE),
    # tunings and studies
    "tier": Column("tier", Unit.COUNT),
    "window": Column("window", Unit.COUNT),
    "failed": Column("trials\nfailed", Unit.COUNT),
    "default": Column("with\ndefaults"),
    "special_case": Column("special\ncase", Unit.WORDS),
    # advice
    "update_s": Column("time per\nupdate (s)"),
    "bytes_per_s": Column("traffic\nper s", Unit.BYTES),
    "speedup": Column("speed-up over\none worker"),
    "best_value": Column("best value\nseen"),
    "bytes_worker": Column("memory of\na worker", Unit.BYTES),
    "bytes_server": Column("memory of\na server", Unit.BYTES),
}
HEADINGS = {key: column.heading for key, column in COLUMNS.items()}
NEED_TARGET = tuple(key for key, column in COLUMNS.items() if column.needs_target)


def find_unit(key: str) -> Unit:
    """Return the unit of a column; one that is not declared, such as a setting, has plain numbers."""
    return COLUMNS[key].unit if key in COLUMNS else Unit.NUMBER
