"""The settings of the group `cluster`."""

from typing import NamedTuple

from distopt.schema.fields import FILE, RESULTS, TRAINING, Setting, Text
from distopt.settings import FLAG, WORD, Check, list_of, number, one_of, or_null, whole

LAWS = ("deterministic", "gamma", "exponential", "lognormal", "pareto", "trace")
FASTER = "auto"  # of the server and a ring, in simulation
COLLECTIVES = (FASTER, "server", "ring", "doubling", "halving", "tree", "hierarchical")


class Peaks(NamedTuple):
    """Nominal TFLOP/s of dense matrix products that accumulate in float32, to which an MFU refers."""

    half: float  # of 16-bit arrays
    default: float  # of float32 arrays at JAX's default precision: TF32 if a GPU has it, and bfloat16 on a TPU
    highest: float  # in full float32, for which a TPU makes six bfloat16 passes
    has_bfloat16: bool = True  # else `half` is that of float16 alone, and XLA computes bfloat16 in float32


ACCELERATORS = {
    "t4": Peaks(65, 8.1, 8.1, has_bfloat16=False),
    "v100": Peaks(125, 15.7, 15.7, has_bfloat16=False),
    "l4": Peaks(121, 60, 30.3),
    "l40s": Peaks(362, 183, 91.6),
    "a100": Peaks(312, 156, 19.5),
    "h100": Peaks(989, 495, 67),
    "h200": Peaks(989, 495, 67),
    "b200": Peaks(2250, 1125, 75),
    "rtx3090": Peaks(71, 35.6, 35.6),
    "rtx4090": Peaks(165, 82.6, 82.6),
    "tpu_v4": Peaks(275, 275, 46),
    "tpu_v5e": Peaks(197, 197, 33),
}
HERE = "here"  # in place of an accelerator: a step is timed on this machine
LEAST_STEP_S, LEAST_STEP_SAMPLES = 0.01, 32  # a step whose time is not given takes at least so long for so many
USUAL_ACCELERATOR = "h100"  # on which it takes longer, if it has enough operations


def _sane(check: Check) -> Check:
    """Return a check that also rejects numbers whose squares or sums could overflow or vanish."""
    return check._replace(accepts=lambda v: check.accepts(v) and (v == 0 or 1e-15 <= abs(v) <= 1e15))


_POSITIVE = _sane(number(0, above=True)._replace(words="a positive number"))
_NOT_NEGATIVE = _sane(number(0)._replace(words="a number of at least 0"))
_AS_WIDE = " or null for that of the other links"
_NO_LIMIT = or_null(_POSITIVE)._replace(words="a positive number, or null for no limit")

SETTINGS = {
    "cluster": Setting(RESULTS, searchable=False, compiled=False, part=""),
    "cluster.name": Setting(RESULTS, WORD, text=Text.NAME),
    "cluster.start_s": Setting(RESULTS, _NOT_NEGATIVE),
    "cluster.proxy_for": Setting(RESULTS, or_null(_sane(number(1))), neutral=None),
    "cluster.step.seconds": Setting(RESULTS, or_null(_POSITIVE), title="steps of {} s"),
    "cluster.step.accelerator": Setting(RESULTS, or_null(one_of(*ACCELERATORS, HERE)), neutral=None),
    "cluster.step.mfu": Setting(
        RESULTS, _sane(number(0, 1, above=True)), neutral=0.4, needs=("cluster.step.accelerator",)
    ),
    "cluster.step.law": Setting(RESULTS, one_of(*LAWS)),
    "cluster.step.cv": Setting(RESULTS, _NOT_NEGATIVE),
    "cluster.step.trace": Setting(RESULTS, or_null(WORD._replace(words="a path")), text=FILE),
    "cluster.step.spread": Setting(RESULTS, _NOT_NEGATIVE),
    "cluster.stragglers.chance": Setting(RESULTS, _sane(number(0, 1)._replace(words="a probability"))),
    "cluster.stragglers.per": Setting(RESULTS, one_of("window", "step"), neutral="window"),
    "cluster.stragglers.factor": Setting(
        RESULTS,
        _sane(number(1)._replace(words="a number of at least 1")),
        needs=("cluster.stragglers.chance", "cluster.stragglers.workers"),
    ),
    "cluster.stragglers.workers": Setting(RESULTS, list_of(whole(0), "a list of worker ids")),
    "cluster.network.up.latency_s": Setting(RESULTS, _NOT_NEGATIVE, title="uplink latency {} s"),
    "cluster.network.up.bytes_per_s": Setting(RESULTS, _NO_LIMIT, title="uplink {} B/s"),
    "cluster.network.down.latency_s": Setting(RESULTS, _NOT_NEGATIVE, title="downlink latency {} s"),
    "cluster.network.down.bytes_per_s": Setting(RESULTS, _NO_LIMIT, title="downlink {} B/s"),
    "cluster.network.workers.latency_s": Setting(
        RESULTS, or_null(list_of(_NOT_NEGATIVE, "a list of seconds", least=1)), neutral=None
    ),
    "cluster.network.workers.bytes_per_s": Setting(
        RESULTS, or_null(list_of(_POSITIVE, "a list of positive numbers", least=1)), neutral=None
    ),
    "cluster.network.requantize": Setting(RESULTS, FLAG, neutral=False),
    "cluster.network.shared": Setting(RESULTS, FLAG),
    "cluster.network.collective": Setting(RESULTS, one_of(*COLLECTIVES)),
    "cluster.network.group_size": Setting(RESULTS, or_null(whole(1))),
    "cluster.network.local.latency_s": Setting(
        RESULTS, or_null(_NOT_NEGATIVE)._replace(words=_NOT_NEGATIVE.words + _AS_WIDE)
    ),
    "cluster.network.local.bytes_per_s": Setting(
        RESULTS, or_null(_POSITIVE)._replace(words=_POSITIVE.words + _AS_WIDE)
    ),
    "cluster.server.seconds": Setting(RESULTS, _NOT_NEGATIVE),
    "cluster.server.law": Setting(RESULTS, one_of(*LAWS[:-1])),
    "cluster.server.cv": Setting(RESULTS, _NOT_NEGATIVE),
    "cluster.server.count": Setting(RESULTS, whole(1), neutral=1),
    "cluster.server.colocated": Setting(RESULTS, or_null(FLAG), neutral=None),
    "cluster.server.pull": Setting(TRAINING, one_of("immediate", "queued"), neutral="immediate"),
    "cluster.failures.mean_time_s": Setting(RESULTS, _NO_LIMIT),
    "cluster.failures.downtime_s": Setting(RESULTS, _NOT_NEGATIVE, needs=("cluster.failures.mean_time_s",)),
    "cluster.failures.trace": Setting(RESULTS, or_null(WORD._replace(words="a path")), neutral=None, text=FILE),
    "cluster.failures.detection_s": Setting(
        RESULTS, _NOT_NEGATIVE, neutral=0.1, needs=("cluster.failures.mean_time_s", "cluster.failures.trace")
    ),
}
