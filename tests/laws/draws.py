"""Draws whole configurations from `conf/`, the schema and the support table. What is new there is drawn too."""

import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

import numpy as np
from hydra.core.override_parser.overrides_parser import OverridesParser
from hypothesis import assume
from hypothesis import strategies as st
from omegaconf import OmegaConf

from distopt.config import GROUPS, choices, compose, validate
from distopt.errors import ConfigError
from distopt.schema import SETTINGS, Affects, Text, affects, enclosing, texts
from distopt.schema.overrides import Overrides
from distopt.settings import changed, flat, shown
from distopt.training.building import build
from distopt.training.checks import support

WORKLOAD = "dataset=npz dataset.file=data.npz dataset.validation_x=x dataset.validation_y=y model.hidden=[6]"
WORKLOAD += " batch_size=4 epochs=2 evaluate.points=2 model.activation=tanh"  # dead units of relu give tied classes
NUDGES = 6  # copies of each data file that differ from it by rounding
#: the starts of keys that are not drawn, by reason; nor are paths and names, or settings that affect nothing
LEFT_OUT = {
    "every draw has them": "workers seed optimizer.window launcher.width launcher.share_programs",
    "they need other models or data": "adapter distillation tokens conversion refit dataset.kind dataset.whiten",
    "they divide other data": "dataset.validation_fraction",
    "they need devices, which a process gets at its start": "launcher.devices launcher.actors model.sharding matmul",
    "they need other hardware": "launcher.address launcher.gpus launcher.cpus launcher.placement launcher.object_store",
    "they are for stored runs and debuggers": "release debug",
    "they name the user's metrics": "evaluate.maximize evaluate.minimize",
}
OVERFLOW = "dataset.file=overflow.npz evaluate.samples=8 model.activation=gelu"
OUTAGES = ("mean_time_s=0.15 cluster.failures.downtime_s=0.05", "trace=rounds.csv", "trace=seconds.csv")
SPARSIFIERS = ("compression", "compression.commits", "compression.encoder")
#: values that suit the workload, where a default does not tell them, with the settings that they need
SUITED = {
    "attack.attackers": "2 | [1]",
    "batch_size": "2 | 6",
    "cluster.failures.mean_time_s": "0.1 cluster.failures.downtime_s=0.02",
    "cluster.network.workers.bytes_per_s": "[10000,40000]",
    "cluster.proxy_for": "1e5",
    "cluster.step.mfu": "0.1 cluster.step.accelerator=t4",
    "cluster.step.accelerator": "a100",  # `here` would read a real clock
    "cluster.step.law": "deterministic | exponential | lognormal | pareto",
    **{f"{part}.share": "0.2 | 0.5" for part in SPARSIFIERS},  # 1 % of this model, and half of that, is one number
    **{f"{part}.count": "3 | 9" for part in SPARSIFIERS},
    "diagnostics": "[progress]",
    "epochs": "1.3 | 5",
    "launcher.chaos": "{seed:1,request:0.05,reply:0.05,late:0.05,twice:0.05}",
    "local.decayed": "matrices",
    "micro_batch_size": "1 | 2",
    "model.activation": "gelu | maxout",
    "model.hidden": "[4,3]",
    "on_bad_commit": "drop | restart",
    "steps": "7 | 23",
    "stop.loss": "1.08",
    "stop.metric": "accuracy stop.target=0.5",
    "stop.target": "1.08 stop.metric=loss",
    "stop.hold": "2 stop.loss=1.1",
    "stop.deadline": "0.08 stop.loss=0.5",
    "stop.seconds": "0.09 | 0.2 epochs=null",
    "stop.updates": "3 | 9 epochs=null",
}
#: what happens to a run, which no setting describes by itself
MISHAPS = (
    *(f"cluster.failures.{outage}" for outage in OUTAGES),
    *(f"cluster.failures.{outage} launcher.on_worker_loss=continue" for outage in OUTAGES),
    *(f"{OVERFLOW} on_bad_commit={way}" for way in ("stop", "drop", "drop", "restart", "restart")),
    *(f"dataset.partition=dirichlet dataset.alpha={alpha}" for alpha in (0.2, 0.5, 1)),
)
SUPPORTED = [feature.example for name, feature in support.FEATURES.items() if name != "team"]  # which needs devices
SUPPORTED += ["launcher.servers=2", "launcher.exchange=allreduce"]
CHOSEN = [group for group in GROUPS if group not in ("optimizer", "model", "dataset", "launcher", "experiment")]
ENGINES = ("launcher.width=1", "launcher.width=4", "launcher.share_programs=true")


class Draw(NamedTuple):
    """A configuration, as overrides."""

    base: str  # the launcher, the optimizer and the size of the run
    features: tuple[str, ...] = ()  # each is a choice or a setting, followed by the settings that it needs

    @property
    def is_real(self) -> bool:
        return self.base.startswith("launcher=ray")

    def can_have(self, feature: str) -> bool:
        """Return whether the launcher has a feature. All-reduce and small actors take a core for each worker."""
        return not feature.startswith(
            ("cluster", "launcher.exchange", "launcher.workers_per_actor")
            if self.is_real
            else f"{support.ON_LOSS}=replace"
        )

    def spell(self, *more: str) -> list[str]:
        return Overrides.parse(" ".join([WORKLOAD, self.base, *self.features, *more])).to_args()

    def add(self, *features: str) -> "Draw":
        return self._replace(features=(*self.features, *features))

    def select(self, topic: str) -> "Draw":
        return self._replace(features=tuple(it for it in self.features if read_topic(it) == topic))

    def has_key_of(self, features: list[str]) -> bool:
        return not Overrides.parse(" ".join(self.features)).keys().isdisjoint(Overrides.parse(" ".join(features)))

    def drop(self, feature: str) -> "Draw":
        """Return the configuration without a feature, and without the settings of a group that it chooses."""
        inside = f"{read_key(feature)}."
        return self._replace(features=tuple(it for it in self.features if it != feature and not it.startswith(inside)))


def read_key(feature):
    return feature.partition("=")[0]


def read_topic(feature):
    return read_key(feature).partition(".")[0]


def write_inputs():
    """Write the files that draws name: three classes, the same with two samples that overflow, and absences."""
    rng = np.random.default_rng(1)
    labels = rng.permutation(np.arange(160) % 3)
    points = (np.eye(3, 6)[labels] + 0.6 * rng.normal(size=(160, 6))).astype(np.float32)
    overflowing = np.where(np.isin(np.arange(160), (31, 94))[:, None], np.float32(3e38), points)
    for name, samples in {"data": points, "overflow": overflowing}.items():
        copies = {name: samples}
        for number in range(NUDGES):
            copies[f"{name}-float32-{number}"] = samples * (1 + 2 ** (number - 22) * rng.uniform(-1, 1, samples.shape))
            copies[f"{name}-bf16-{number}"] = samples * (1 + 2**-8 * rng.uniform(-1, 1, samples.shape))
        for stem, x in copies.items():
            np.savez(stem, train_x=np.float32(x[:120]), train_y=labels[:120], x=np.float32(x[120:]), y=labels[120:])
    Path("rounds.csv").write_text("worker,start_round,end_round\n0,1,2\n2,0,2\n1,3,\n")
    Path("seconds.csv").write_text("worker,start_s,end_s\n2,0,0.03\n0,0.045,0.1\n1,0.11,0.13\n")
    Path("late.csv").write_text("worker,start_s,end_s\n0,1000000,1000001\n")


def pick(draw, options):
    """Return an option. `sampled_from` also uses the constants of all imported modules, so a seed would not repeat."""
    options = list(options)
    while len(options) > 1:
        half = (len(options) + draw(st.booleans()) * (len(options) % 2)) // 2
        options = options[half:] if draw(st.booleans()) else options[:half]
    return options[0]


@cache
def compose_plain(*words):
    return OmegaConf.to_container(compose(words), resolve=True)


@cache
def parse_override(word):
    key = read_key(word)
    return {key: compose_plain(word)[key] if key in GROUPS else OverridesParser.create().parse_override(word).value()}


def assemble(drawn):
    """Return the settings of a draw. Hydra would take longer for each new set of choices than the run does."""
    launcher, optimizer, *others = drawn.base.split()
    config = compose_plain(*WORKLOAD.split(), launcher, optimizer)
    for word in [*others, *" ".join(drawn.features).split()]:
        config = changed(config, parse_override(word))
    return config


def find_problems(drawn):
    """Return why a draw is refused, as far as its settings and its model tell."""
    try:
        config = validate(OmegaConf.create(assemble(drawn)))
        if drawn.features[-1].startswith("model."):
            build(config)
    except ConfigError as error:
        return str(error)
    return ""


def list_settings(drawn):
    """Return the settings of a configuration that may be drawn, with their values."""
    skipped = tuple(start for starts in LEFT_OUT.values() for start in starts.split())
    named = texts(Text.NAME | Text.SOURCE | Text.PLACE)
    return {
        key: value
        for key, value in flat(assemble(drawn)).items()
        if affects(key, Affects.FINGERPRINT) and key not in named and not key.startswith(skipped)
        if not key.endswith(".name") and drawn.can_have(key)
    }


def list_values(drawn, key):
    """Return other values of a setting. What it takes is in the message with which a wrong value is refused."""
    if key in SUITED:
        return SUITED[key].split(" | ")

    def complain(value):
        found = re.search(rf"{key.split('.')[-1]}=.* must be (.*)", find_problems(drawn.add(f"{key}={value}")))
        return found[1] if found else ""

    wanted, default = complain("unheard"), list_settings(drawn)[key]
    if options := re.match(r"one of (.*?)( or null)?$", wanted):
        values = options[1].split(", ")
    elif isinstance(default, bool) or wanted.startswith(("true", "auto")):
        values = ["true", "false"]
    elif "list" in wanted:
        values = ["[1]", "[0.01,0.3]"]
    elif key.endswith("bytes_per_s"):
        values = ["20000"]
    elif key.endswith(("_s", "seconds", "grace", "start")):
        values = ["0.004", "0.03"]
    elif "whole" in wanted:
        values = ["1", "2", "3"]
    elif isinstance(default, str | list):  # the choice itself is refused, so no message names its values
        values = []
    else:
        values = [f"{default * factor:g}" for factor in (0.4, 2)] if default else ["0.25", "0.5"]
    return [value for value in values if value != shown(default) and not complain(value)]


def draw_setting(draw, drawn, topic):
    """Return another value of a setting in a group or section, mostly after the setting that it needs."""
    keys = [key for key in list_settings(drawn) if read_topic(key) == topic]
    if not keys:
        return []
    key = pick(draw, keys)
    needs = [need for need in SETTINGS[key].needs[:1] if read_key(need) in keys] if key in SETTINGS else []
    features = []
    for wanted in [*needs, key] if pick(draw, [False, True, True]) else [key]:
        values = [wanted.partition("=")[2]] if "=" in wanted else list_values(drawn.select(topic), wanted)
        features += [f"{read_key(wanted)}={pick(draw, values)}"] if values else []
    return features


def draw_choice(draw, drawn, group):
    """Return another choice of a group, with or without one of its settings."""
    if drawn.select(group).features:
        return []
    name = pick(draw, [name for name in choices(group) if name != assemble(drawn)[group]["name"]])
    choice = f"{group}={name}" + " attack.attackers=1" * (group == "attack")
    return [choice, *(draw_setting(draw, drawn.add(choice), group) if draw(st.booleans()) else [])]


def draw_features(draw, drawn, may_compile):
    """Return a setting, a choice, a feature of the support table or a mishap."""

    def pick_allowed(options):
        return pick(draw, [it for it in options if (may_compile or not is_compiled(it)) and drawn.can_have(it)])

    kinds = ["setting", "choice", "supported"] * 3 + ["mishap", "mishap", "own"]
    match pick(draw, kinds if may_compile else ["setting"] * 4 + kinds[1:3] + ["mishap"] * 2):
        case "own":
            return draw_setting(draw, drawn, "optimizer")
        case "setting":
            return draw_setting(draw, drawn, pick_allowed(sorted({*map(read_topic, list_settings(drawn))})))
        case "choice":
            return draw_choice(draw, drawn, pick_allowed(CHOSEN))
        case "supported":
            return [pick_allowed(SUPPORTED)]
    return [pick_allowed(MISHAPS)]


def is_compiled(feature):
    key = read_key(feature)
    return key != "dataset.partition" and all(setting.compiled for setting in enclosing(key))


def add_features(draw, drawn, tries, *, may_compile=True):
    """Return a configuration with more features. One that validation refuses is seldom kept, and is then the last."""
    before = drawn
    for _ in range(tries):
        features = draw_features(draw, drawn, may_compile) if pick(draw, [False, True, True, True]) else []
        if features and not drawn.has_key_of(features):
            if not find_problems(drawn.add(*features)):
                drawn = drawn.add(*features)
            elif len(drawn.features) > 3 and pick(draw, range(8)) == 7:
                return drawn.add(*features)
    assume(drawn != before)  # or Hypothesis would spend its first example on the defaults
    return drawn


@st.composite
def configurations(draw, optimizers=None, launcher="sim"):
    """Draw one of some optimizers, or of all, with about six features."""
    base = f"launcher={launcher} optimizer={pick(draw, optimizers or choices('optimizer'))}"
    base += f" workers={pick(draw, [4, 4, 3, 5, 6, 8])} optimizer.window={pick(draw, [2, 3, 5, 1])}"
    base += f" seed={pick(draw, range(8))}" + f" {pick(draw, ENGINES[:1] + ENGINES)}" * (launcher == "sim")
    return add_features(draw, Draw(base), 10)


@st.composite
def variations(draw, drawn):
    """Draw anew the features that need no other programs, such as cluster and budget. Compiling takes most time."""
    kept = drawn._replace(features=tuple(filter(is_compiled, drawn.features)))
    return add_features(draw, kept, 5, may_compile=False)
