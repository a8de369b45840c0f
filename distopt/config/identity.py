"""Hashes of a configuration that identify equal runs; `provenance.code` identifies the code."""

import hashlib
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from distopt.compat.settings import completed, uncorrected
from distopt.files import digest, hub
from distopt.settings import flat, numbers

#: settings that do not change what a run computes, only where it is written and how it is watched and kept
IRRELEVANT = {"output", "name", "seeds", "trackers", "trackers_output", "launcher.log_to_driver", "launcher.timeout"}
IRRELEVANT |= {"resume", "checkpoint.every", "checkpoint.seconds", "launcher.on_server_loss", "dataset.resident"}
IRRELEVANT |= {"trust_code", "conversion_check"}
#: settings that do, and may all the same be changed when a run is resumed
ADJUSTABLE = {"launcher.on_worker_loss", "launcher.address"}
DISTILLATION = {"distillation.temperature", "distillation.share"}
#: settings that name files: their content counts, not their path; a folder counts by the files in it
FILES = {"dataset.file", "dataset.validation_file", "launcher.trace", "cluster.step.trace", "teacher", "init_from"}
#: the file that counts where a setting names the folder of a run
WITHIN = {"teacher": "model.npz", "init_from": "model.npz"}
#: settings that are as good as absent, so that runs of earlier versions, which lack them, are the same
ABSENT = (
    ("topology.name", "none"),
    ("fold.name", "mean"),
    ("attack.name", "none"),
    ("launcher.devices_per_worker", 1),
    ("launcher.on_worker_loss", "fail"),
    ("fragments.count", 1),
    ("fragments.pattern", "sequential"),
    ("fragments.blend", 0.0),
    ("fragments.overlap", 0),
    ("quorum.size", None),
    ("quorum.grace", 0.0),
    ("clients.share", 1.0),
    ("clients.weighting", "equal"),
    ("clients.epochs", None),
    ("clients.legacy", False),
    ("local.coupled_decay", False),
    ("evaluate.clients", None),
    ("evaluate.replicas", True),
    ("launcher.servers", 1),
    ("launcher.consistency", "snapshot"),
    ("launcher.exchange", "server"),
    ("model.sharding", "none"),
    ("model.precision", "float32"),
    ("cluster.server.count", 1),
    ("evaluate.average", None),
    ("evaluate.decay", 0.999),
    ("evaluate.start", None),
    ("evaluate.growth", 1.07),
    ("evaluate.share", 0.2),
    ("micro_batch_size", None),
    ("stop.hold", None),
    ("stop.deadline", None),
    ("held_out", None),
    ("init_from", None),
    ("adapter.channels", "auto"),
    ("adapter.outputs", "auto"),
    ("adapter.classes_as_vocabulary", False),
    ("adapter.bos", True),
    ("adapter.id2label", True),
    ("refit_preprocessing", False),
    ("matmul_precision", None),
    ("local.eps_in_sqrt", True),
    ("optimizer.server.bias_correction", "none"),
)
#: settings that mostly decide how long a run takes, by key or by group
COSTLY = {"launcher", "model", "dataset", "workers", "batch_size", "epochs", "steps", "tokens", "evaluate", "stop"}
COSTLY |= {"optimizer.window", "topology", "clients"}
#: settings that compiled programs do not have in them, besides numbers that they take as arguments
APART = {"seed", "seeds", "epochs", "steps", "tokens", "optimizer.window", "held_out", "init_from"}
APART |= {"cluster", "evaluate", "stop", "output", "name", "checkpoint"}


def fingerprint(plain: Mapping[str, Any]) -> str:
    """Return a hash of the settings that decide a run's numbers.

    The order of keys, `1` against `1.0`, and the settings in `IRRELEVANT` make no difference; files and pretrained
    weights count by content, and how to learn from a teacher counts if there is one.
    """
    ignored = IRRELEVANT if plain.get("teacher") else IRRELEVANT | DISTILLATION
    settings = {key: value for key, value in _settings(plain).items() if key not in ignored}
    source = {key: settings[f"model.{key}"] for key in hub.SOURCE if f"model.{key}" in settings}
    settings |= {f"model.{key}": value for key, value in hub.identified(source).items()}
    return _hash({key: _content(key, value) if key in FILES else value for key, value in settings.items()})


def continues(plain: Mapping[str, Any], stored: Mapping[str, Any], recorded: Any) -> bool:
    """Return whether a configuration is that of a stored run, but for `ADJUSTABLE` settings.

    Args:
        plain: the configuration.
        stored: the run's own, as its release wrote it.
        recorded: the run's fingerprint, which covers the settings of that release and what its files held then.
    """
    had = flat(stored)
    now = flat(plain) | {key: had[key] for key in ADJUSTABLE & had.keys()}
    implied, now = flat(completed(stored)), now | uncorrected(stored)
    if any(now[key] != implied.get(key) for key in now.keys() - had.keys() - IRRELEVANT - DISTILLATION):
        return False
    then = {key: now.get(key) for key in had}
    first = then.keys() - IRRELEVANT - {"launcher.on_worker_loss"}  # what the first release hashed
    return recorded in (fingerprint(then), _hash({k: _content(k, then[k]) if k in FILES else then[k] for k in first}))


def workload(plain: Mapping[str, Any]) -> str:
    """Return a hash of the settings that decide how long a run takes; runs with equal hashes take similar times."""
    settings = _settings(plain)
    return _hash({key: value for key, value in settings.items() if {key, key.partition(".")[0]} & COSTLY})


def programs(plain: Mapping[str, Any]) -> str:
    """Return a hash of the settings that decide what a run compiles; one process should make runs with equal hashes."""
    settings, apart = _settings(plain), APART | numbers(plain).keys()
    return _hash({key: value for key, value in settings.items() if not {key, key.partition(".")[0]} & apart})


def _settings(plain: Mapping[str, Any]) -> dict[str, Any]:
    found = {key: value for key, value in flat(plain).items() if (key, value) not in ABSENT}
    if found.get("dataset.partition") == "key":  # the data decide it, and a run records what they gave
        found.pop("workers", None)
    return found


def _hash(settings: Mapping[str, Any]) -> str:
    numbers = {key: _number(value) for key, value in settings.items()}
    return hashlib.sha256(json.dumps(numbers, sort_keys=True).encode()).hexdigest()[:16]


def _number(value: Any) -> Any:
    """Return numbers as floats, also those in lists."""
    if isinstance(value, list):
        return [_number(item) for item in value]
    return float(value) if isinstance(value, int) and not isinstance(value, bool) else value


def located(plain: Mapping[str, Any], folder: Path | None = None) -> dict[str, Any]:
    """Return settings whose paths of files and trackers are absolute: they mean the same in every working folder.

    A pretrained model is pinned to its commit.
    """
    found = {key: dict(value) if isinstance(value, Mapping) else value for key, value in plain.items()}
    for key in FILES | {"trackers_output"}:
        *groups, name = key.split(".")
        node: Any = found
        for group in groups:
            node = node.get(group) if isinstance(node, dict) else None
        if isinstance(node, dict) and isinstance(node.get(name), str):
            node[name] = str((folder or Path.cwd()) / os.path.expanduser(node[name]))
    return found | ({"model": hub.pinned(found["model"])} if found.get("model") else {})


def contents(plain: Mapping[str, Any]) -> dict[str, str]:
    """Return a hash of each file that the settings name and that can be read, by the key of the setting."""
    named = {key: str(value) for key, value in flat(plain).items() if key in FILES and value is not None}
    found = {key: _content(key, path) for key, path in named.items()}
    return {key: mark for key, mark in found.items() if mark is not None and mark != named[key]}


def _content(key: str, path: str | None) -> str | None:
    """Return a hash of the content of the file or folder that a setting names, or the path if it cannot be read."""
    if path is None:
        return None
    try:
        within = Path(path).expanduser() / WITHIN.get(key, "")
        return digest.of_file(within if within.exists() else path)
    except (OSError, RuntimeError, ValueError):
        return path
