"""Advice without a target: utilisation against window, and memory. Nothing is trained or allocated."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from distopt.advice.search import extras
from distopt.advice.search.ladder import given_windows
from distopt.advice.search.options import Option, Options, OptionSearch, read_fragments
from distopt.advice.search.question import Question
from distopt.advice.search.simulated_only import explain_simulated_only
from distopt.advice.search.timing import Build, describe_servers
from distopt.config import validate
from distopt.errors import ConfigError
from distopt.launchers.ray import footprint
from distopt.metrics.traffic import sent
from distopt.runs.summary import twice
from distopt.search.tuning.contenders import Contender
from distopt.search.tuning.starts import WINDOW
from distopt.training.plan.experiment import Experiment
from distopt.trees import tree_bytes

WINDOWS = (1, 8, 32, 128, 512)
ENOUGH = 0.8  # of a method's best utilisation; the shortest window that has it is shown as a setting
WAITING, BUSY = 0.2, 0.9  # shares of the workers' and of the server's time that are worth a word


def table(question: Question, build: Build) -> tuple[list[dict[str, Any]], Question]:
    """Return a row per method, those that need the shortest windows first, and the question without the unfit ones."""
    rows, unfit = [], {}
    for method in question.methods:
        try:
            rows.append(_row(question, method, _search_windows(question, method, build), build))
        except ConfigError as error:
            unfit[method.label] = error.problems[0]
    question = question.without(unfit)
    most = max(row["utilisation"] for row in rows)
    rows.sort(key=lambda row: (row["utilisation"] < ENOUGH * most, bool(row["bounds"]), row["window"]))
    return rows, question


def _search_windows(question: Question, method: Contender, build: Build) -> dict[int, Options]:
    """Return a method's best settings at each window that has a prediction."""
    search = OptionSearch(question, method, build)
    windows = given_windows(method, search.experiment) or [each for each in WINDOWS if method.accepts({WINDOW: each})]
    by_window = {}
    errors = []
    for window in windows or [search.experiment.budget.window]:
        try:
            by_window[window] = search.find_best(window)
        except ConfigError as error:  # such as a window that failures never let end
            errors.append(error)
    if not by_window:
        raise errors[0]
    return by_window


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
    frozen = tree_bytes(experiment.problem.model.backend.frozen)
    rates = rates_of(experiment, option.predicted)
    bounds = experiment.method.optimizer.warnings(experiment.workers, window)
    served = experiment.mode not in ("allreduce", "gossip")
    reason = explain_simulated_only(option.timing.experiment, read_fragments(option.setting))
    real: Option | None = option
    if reason:
        search = OptionSearch(question, method, build, on_ray=True)
        real = search.find_best(window).best if search.runs_on_ray else None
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
