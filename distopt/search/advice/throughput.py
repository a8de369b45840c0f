"""Advice without a target: utilisation against window, and memory. Nothing is trained or allocated."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, NamedTuple

import numpy as np

from distopt.config import validate
from distopt.errors import ConfigError
from distopt.launchers import footprint
from distopt.metrics.traffic import sent
from distopt.runs.summary import twice
from distopt.schema.overrides import NO_OVERRIDES, Overrides
from distopt.search.advice import extras
from distopt.search.advice.ladder import given_windows
from distopt.search.advice.question import Question
from distopt.search.advice.timing import Build, Exchanges, Timing, describe_servers, pick_fastest
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.starts import WINDOW
from distopt.training.checks.real_cluster import explain_simulated_only
from distopt.training.checks.runnable import require_runnable
from distopt.training.plan.experiment import Experiment
from distopt.trees import tree_bytes

WINDOWS = (1, 8, 32, 128, 512)
ENOUGH = 0.8  # of a method's best utilisation; the shortest window that has it is shown as a setting
GAIN = 1.02  # of utilisation, from which compression or overlap is shown
WAITING, BUSY = 0.2, 0.9  # shares of the workers' and of the server's time that are worth a word
REQUANTIZE = Overrides({"cluster.network.requantize": True})


class Option(NamedTuple):
    """A setting with its prediction."""

    setting: Overrides
    timing: Timing
    predicted: Mapping[str, Any]

    @property
    def utilisation(self) -> float:
        """The share of its time in which a worker takes steps."""
        return float(self.predicted["utilisation"])


class Options(NamedTuple):
    """The best settings of a method at one window."""

    plain: Option
    best: Option  # with compression and overlap, where they pay
    modelled: Option  # also with quantized all-reduce, of which distopt has only the time


def table(question: Question, build: Build) -> tuple[list[dict[str, Any]], Question]:
    """Return a row per method, those that need the shortest windows first, and the question without the unfit ones."""
    rows, unfit = [], {}
    for method in question.methods:
        try:
            rows.append(_row(question, method, _by_window(question, method, build), build))
        except ConfigError as error:
            unfit[method.label] = error.problems[0]
    question = question.without(unfit)
    most = max(row["utilisation"] for row in rows)
    rows.sort(key=lambda row: (row["utilisation"] < ENOUGH * most, bool(row["bounds"]), row["window"]))
    return rows, question


def _by_window(question: Question, method: Contender, build: Build, ray_window: int = 0) -> dict[int, Options]:
    """Return a method's best settings; with `ray_window`, at that window alone and among those that run on Ray."""

    @cache
    def exchanges(setting: Overrides) -> Exchanges:
        return Exchanges.of(method, setting, build)

    @cache
    def overlaps(setting: Overrides) -> bool:
        try:
            build(validate(method.config(setting, {WINDOW: 2}, extras.overlap(question, experiment, 2, 1))))
        except ConfigError:
            return False
        return True

    def options(window: int, setting: Overrides, requantize: bool = False) -> list[Option]:
        """Return a setting with each way to exchange; windows and overlap change no message, so they build nothing."""
        ways = exchanges(setting.without("fragments"))
        if requantize:
            among = [each.with_links(requantize=True) for each in ways.timings if each.model.collective]
            ways, setting = ways._replace(timings=tuple(among)), setting.merge(REQUANTIZE)
        if "compression" in setting:
            ways = ways.select_smaller(exchanges(NO_OVERRIDES))
        if ray_window:
            ways = ways.adapt_to_ray(_read_fragments(setting))
        steps = int(setting.get(extras.OVERLAP, experiment.config["fragments"]["overlap"]))
        return [
            Option(setting.merge(ways.spell_exchange(each)), each, each.steady(window, steps)) for each in ways.on()
        ]

    def improved(window: int, option: Option, choices: Sequence[Overrides], requantize: bool = False) -> Option:
        """Return the option with compression, overlap or both, as far as each pays."""
        found: dict[Overrides, list[Option]] = {NO_OVERRIDES: [option]}
        for setting in choices:
            with suppress(ConfigError):
                found[setting] = options(window, setting, requantize)
        option = _paying(option, [each for own in found.values() for each in own])
        for setting, own in found.items():
            steps = min((each.predicted["exchange_s"] / each.timing.model.step.seconds for each in own), default=0)
            if (
                GAIN * option.utilisation < 1
                and (hidden := extras.overlap(question, experiment, window, steps))
                and overlaps(setting)
            ):
                option = _paying(option, options(window, setting.merge(hidden), requantize and bool(setting)))
        return option

    experiment, found = exchanges(NO_OVERRIDES).timings[0].experiment, {}
    require_runnable(experiment)
    compressions, errors = extras.compressions(question, experiment), []
    windows = given_windows(method, experiment) or [each for each in WINDOWS if method.accepts({WINDOW: each})]
    if ray_window:
        if not exchanges(NO_OVERRIDES).adapt_to_ray({}).timings:
            return {}
        windows = [ray_window]
    for window in windows or [experiment.budget.window]:
        try:
            plain = best = modelled = pick_fastest(options(window, NO_OVERRIDES), lambda each: 1 / each.utilisation)
        except ConfigError as error:  # such as a window that failures never let end
            errors.append(error)
            continue
        if plain.utilisation * GAIN < 1:
            best = modelled = improved(window, plain, compressions)
            if extras.INT8 in compressions and experiment.mode == "allreduce" and not ray_window:
                modelled = _paying(best, [improved(window, plain, [extras.INT8], requantize=True)])
        found[window] = Options(plain, best, modelled)
    if not found:
        raise errors[0]
    return found


def _read_fragments(setting: Overrides) -> dict[str, float]:
    """Return the settings of an option that its timing was not built with."""
    return {key: float(value) for key, value in setting.select("fragments").items()}


def _paying(option: Option, others: Sequence[Option]) -> Option:
    best = pick_fastest(others or [option], lambda each: 1 / each.utilisation)
    return best if best.utilisation >= GAIN * option.utilisation else option


def _row(question: Question, method: Contender, found: Mapping[int, Options], build: Build) -> dict[str, Any]:
    def setting(window: int, option: Option) -> str:
        length = {} if option.timing.experiment.config["clients"]["epochs"] else {WINDOW: window}
        return str(question.spell_method(method, length, option.setting))

    most = max(each.best.utilisation for each in found.values())
    window = next(window for window, each in found.items() if each.best.utilisation >= ENOUGH * most)
    option = next(each for each in found[window] if each.utilisation >= ENOUGH * most)
    experiment = option.timing.experiment
    if extras.OVERLAP in option.setting:  # which its timing was not built with, and which takes memory
        experiment = build(validate(method.config({WINDOW: window}, option.setting)))
    servers = option.timing.model.place_servers(experiment.workers).servers
    needed = footprint.on_ray(experiment, None, 0, servers).totals
    frozen = tree_bytes(converted.frozen) if (converted := experiment.problem.model.converted) else 0
    rates = rates_of(experiment, option.predicted)
    bounds = experiment.method.optimizer.warnings(experiment.workers, window)
    served = experiment.mode not in ("allreduce", "gossip")
    reason = explain_simulated_only(option.timing.experiment, _read_fragments(option.setting))
    real: Option | None = option
    if reason:
        real = next((each.best for each in _by_window(question, method, build, window).values()), None)
    return {
        "optimizer": method.label,
        "window": window,
        "utilisation": option.utilisation,
        "setting": setting(window, option),
        **rates,
        "speedup": option.predicted["speedup"],
        "server": "".join(describe_servers(each.timing for kinds in found.values() for each in kinds)),
        "memory_worker": needed["worker"] + frozen,
        "memory_server": needed["server"] if served else None,
        "why": "; ".join(bottlenecks(rates)) or "no bottleneck predicted",
        "bounds": "; ".join(bounds),
        "windows": [
            {"window": length, "kind": kind, "utilisation": each.utilisation, "setting": setting(length, each)}
            | {"speedup": each.predicted["speedup"]}
            for length, own in found.items()
            for kind, each in own._asdict().items()
        ],
        "simulated_only": reason or "",
        "ray_setting": setting(window, real) if real else "",
        "ray_utilisation": real.utilisation if real else None,
    }


def rates_of(experiment: Experiment, predicted: Mapping[str, Any]) -> dict[str, Any]:
    """Return the throughput, staleness and load of a prediction."""
    time_s = max(predicted["time_s"], np.finfo(float).tiny)
    told = {"clock": "virtual", "peering": experiment.method.peering.told if experiment.method.peering else None}
    cycle_s = max(predicted["compute_s"] + predicted["exchange_s"], np.finfo(float).tiny)
    return {
        "utilisation": predicted["compute_s"] / cycle_s,
        "update_s": time_s / max(predicted["updates"], 1),
        "samples_per_s": predicted["samples"] / time_s,
        "bytes_per_s": float(sent(predicted, twice=twice(told, experiment.config))) / time_s,
        **{key: predicted[key] for key in ("staleness_mean", "worker_wait", "server_busy", "port_busy")},
    }


def bottlenecks(rates: Mapping[str, Any]) -> list[str]:
    """Return what limits a throughput, in words."""
    limits = (
        ("server_busy", BUSY, "the server is saturated"),
        ("port_busy", BUSY, "the server's link is saturated"),
    )
    waiting = 1 - rates["utilisation"]
    found = [f"workers wait {waiting:.0%} of the time"] if waiting > WAITING else []
    return found + [message for key, limit, message in limits if (rates[key] or 0) > limit]
