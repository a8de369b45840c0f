"""Settings that runs of earlier versions lack, with the values those runs acted on."""

from collections.abc import Mapping
from copy import deepcopy
from typing import Any

from distopt.choices import descriptions, packaged
from distopt.settings import flat

TOP: dict[str, Any] = {
    "on_bad_commit": "stop",
    "compression": {"name": "none"},
    "schedule": {"name": "constant"},
    "topology": {"name": "none"},
    "fold": {"name": "mean"},
    "attack": {"name": "none"},
    "label_smoothing": 0.0,
    "held_out": None,
    "micro_batch_size": None,
    "matmul_precision": None,
    "steps": None,
    "tokens": None,
    "init_from": None,
    "teacher": None,
    "distillation": {"temperature": 4, "share": 0.5},
    "fragments": {"count": 1, "pattern": "sequential", "blend": 0.0, "overlap": 0},
    "quorum": {"size": None, "grace": 0.0},
    "clients": {"share": 1.0, "weighting": "equal", "epochs": None},
    "diagnostics": None,
    "resume": None,
    "trust_code": False,
    "checkpoint": {"every": None, "seconds": None},
    "trackers": [],
    "trackers_output": None,
}
TABLE = {"kind": "classes", "resident": "auto", "key": None}
DIALECT = {"encoding": "utf-8", "skip_rows": 0, "header": True, "sep": ",", "decimal": ".", "clean": False}
TEXTS = {"context": 64, "text": None}
IMAGES = {"resident": "auto", "whiten": None}
MODEL = {"activation": "relu", "norm": "none", "dropout_input": 0.0, "statistics": "recompute"}
SERVERS = {"servers": 1, "consistency": "snapshot", "exchange": "server", "on_server_loss": "restore"}
OF: dict[tuple[str, str | None], dict[str, Any]] = {  # by group, and by name in it; None: any
    ("local", None): {
        "weight_decay": 0.0,
        "clip_norm": None,
        "max_norm": None,
        "decayed": None,
        "coupled_decay": False,
    },
    ("local", "rmsprop"): {"eps_in_sqrt": True},
    ("optimizer", "fedopt"): {"server": {"bias_correction": "none"}},
    ("cluster", None): {
        "network": {"collective": "server", "group_size": None, "local": {"latency_s": None, "bytes_per_s": None}},
        "server": {"count": 1},
    },
    ("launcher", None): {"devices_per_worker": 1},
    ("launcher", "sim"): {"servers": 1, "exchange": "server"},
    ("launcher", "ray"): {**SERVERS, "on_worker_loss": "fail", "chaos": None},
    ("stop", None): {"metric": None, "target": None, "hold": None, "deadline": None},
    ("optimizer", "adag"): {"form": "weight", "placement": "server"},
    ("optimizer", "downpour"): {"server": None, "fetch": 1, "warm_start": 0},
    ("optimizer", "aeasgd"): {"atomic": True, "equilibrium": "none", "tolerance": 0.1},
    ("optimizer", "easgd"): {"equilibrium": "none", "tolerance": 0.1},
    ("optimizer", "dynsgd"): {"weighting": "delay_plus_one"},
    ("optimizer", "agn"): {"commit": "delta"},
    ("model", None): {"sharding": "none", "precision": "float32"},
    ("evaluate", None): {
        "average": None,
        "decay": 0.999,
        "start": None,
        "growth": 1.07,
        "share": 0.2,
        "clients": None,
        "replicas": True,
    },
    ("model", "mlp"): MODEL,
    **{("model", name): {"l2": 0.0, "optimum": False} for name in ("logistic", "linear")},
    ("model", "factorisation"): {"bias": True, "optimum": False},
    ("dataset", "csv"): {**TABLE, **TEXTS, **DIALECT, "keep_default_na": True, "na_values": None},
    ("dataset", "ratings"): DIALECT,
    ("dataset", "text"): {"encoding": "raw"},
    ("dataset", "arrow"): {"clean": False},
    ("dataset", "parquet"): {**TABLE, **TEXTS, "index_col": None, "clean": False},
    ("dataset", "npz"): {**TABLE, "whiten": None},
    ("dataset", "digits"): {**IMAGES, "validation_fraction": 0.2},
    **{("dataset", name): IMAGES for name in ("mnist", "fashion_mnist", "cifar10")},
}
#: of configurations that 0.1 stored, which have no `schedule`: later releases give these keys another default
FIRST: dict[tuple[str, str | None], dict[str, Any]] = {
    ("dataset", "csv"): {"index_col": False},
    ("local", "adamw"): {"weight_decay": 1e-4},
}
_UNDETECTED = {"sep": ",", "encoding": ..., "skip_rows": ..., "clean": ...}
#: by reader, the defaults of 0.2 that are others now; `...`: it had no such key
SECOND: dict[str, dict[str, Any]] = {
    "csv": {**_UNDETECTED, "label": "label", "decimal": ".", "header": ..., "text": ..., "context": ...},
    "ratings": {**_UNDETECTED, "header": True, "decimal": ...},
    **{name: {"label": "label", "clean": ...} for name in ("arrow", "parquet")},
    "text": {"encoding": ...},
    "tokens": {"dtype": "uint16"},
}


def completed(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return a recorded configuration with the settings that it lacks."""
    found = dict(config) | _lacking(config, TOP)
    for (group, name), values in (*(() if "schedule" in config else FIRST.items()), *OF.items()):
        settings = config.get(group)
        if isinstance(settings, Mapping) and name in (None, settings.get("name")):
            found[group] = _filled(found[group], values)
    return _filled(found, _before_corrections(flat(found)))


def uncorrected(stored: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings, by dotted key, that a repeated command needs to continue an older run as it began."""
    had = flat(stored)
    return {key: value for key, value in flat(_before_corrections(had)).items() if key not in had}


def with_second_reader(config: Mapping[str, Any]) -> dict[str, Any]:
    """Return what 0.2 made of the same overrides: its defaults for reading files, without the keys that it lacked."""
    data = dict(config["dataset"])
    for key, then in SECOND.get(data["name"], {}).items():
        if data[key] in (packaged(f"dataset/{data['name']}")[key], OF.get(("dataset", data["name"]), {}).get(key)):
            data[key] = then
    return {**config, "dataset": {key: value for key, value in data.items() if value is not ...}}


def _before_corrections(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that undo the corrections of 0.4 where they affect a run; elsewhere these are defaults."""
    carried = settings.get("model.statistics", "recompute") != "recompute"
    weighted, model = settings.get("clients.weighting") == "samples", str(settings.get("model.name"))
    own = model not in descriptions("model")
    images = model in ("cnn", "resnet") and settings.get("dataset.name") in ("npz", "object")
    return {
        "adapter": {
            "channels": None if own or images else "auto",
            "outputs": "logits" if own else "auto",
            "classes_as_vocabulary": own,
            "bos": model != "hf",
            "id2label": model != "hf",
        },
        "clients": {"legacy": settings.get("clients.epochs") is not None or (carried and weighted)},
        "refit_preprocessing": bool(settings.get("init_from")),
        "conversion_check": "warn" if own or model == "hf" else "error",
    }


def _filled(settings: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings with the values that they lack, also in groups within."""
    found = dict(settings) | _lacking(settings, values)
    for key, value in values.items():
        if isinstance(value, Mapping) and isinstance(found[key], Mapping):
            found[key] = _filled(found[key], value)
    return found


def _lacking(settings: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    return {key: deepcopy(value) for key, value in values.items() if key not in settings}
