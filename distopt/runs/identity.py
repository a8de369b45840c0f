"""The identity of a run's inputs: data, the user's code and loaded weights count by content, and never by path.

*Contents* map a setting to a hash of the file or code that it names, as `{"dataset.file": "9f2c…"}`. Three more keys
stand for what code loads: `SAMPLES`, `FROZEN` and `WEIGHTS`. Every run records its contents in `run.json`.

A key such as `model.name:settings.json` is a *read*: a file that the code opened by itself. Which files it opens may
depend on its own caches, so a read tells two runs apart only if both have it.
"""

import hashlib
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Any

from distopt import plugins
from distopt.errors import ResultsError
from distopt.runs import code
from distopt.schema import IMPLIED, Affects, Text, affects, texts
from distopt.settings import flat
from distopt.system.files import digest, hub

Contents = Mapping[str, str]

FILES = texts(Text.CONTENT)
PRETRAINED = "model.id"  # names a file only where it is a folder, and not a model on the hub
SAMPLES = "dataset.content"  # unless a setting names a file that has them
FROZEN = "model.frozen"  # the frozen weights of a PyTorch model, which no run stores
WEIGHTS = "model.loaded_weights"  # the arrays of a user's model that do not depend on the seed
LOADED = (SAMPLES, FROZEN, WEIGHTS)
#: the settings that may point to each of them, the most telling first
SOURCES = {
    SAMPLES: ("dataset.factory", "dataset.root", "dataset.name"),
    FROZEN: (PRETRAINED, "model.name"),
    WEIGHTS: ("model.name",),
}
#: the file that counts where a setting names the folder of a run
WITHIN = {"teacher": "model.npz", "init_from": "model.npz"}
SHOWN = 8  # digits of a hash in tables
_HASHES = re.compile(rf"(@[0-9a-f]{{{SHOWN}}})+(?=,|$)")


def list_paths(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the files and folders that a configuration reads, by setting; a pretrained model must be pinned."""
    paths = {key: str(value) for key, value in flat(config).items() if key in FILES and value is not None}
    model = config.get("model") or {}
    if model.get("name") == "hf" and isinstance(model.get("id"), str) and hub.is_folder(model):
        paths[PRETRAINED] = model["id"]
    return paths


def hash_path(key: str, path: str | Path) -> str | None:
    """Return a hash of the file or folder that a setting names; None if it cannot be read."""
    try:
        within = Path(path).expanduser() / WITHIN.get(key, "")
        return digest.of_file(within if within.exists() else path)
    except OSError, RuntimeError, ValueError:
        return None


def hash_files(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the contents of the readable files that a configuration names."""
    hashes = {key: hash_path(key, path) for key, path in list_paths(config).items()}
    return {key: content for key, content in hashes.items() if content is not None}


def hash_sources(config: Mapping[str, Any]) -> dict[str, str]:
    """Return the contents of the user's code in a configuration; raises ConfigError."""
    bundles = plugins.bundles(config)
    return {key: bundles[name].digest for key, name in plugins.named(config).items() if name in bundles}


def read_contents(folder: Path, config: Mapping[str, Any], info: Mapping[str, Any]) -> dict[str, str]:
    """Return the contents of a stored run. Up to release 0.4 only its copy of the user's code tells that code's."""
    contents = {str(key): str(content) for key, content in (info.get("contents") or {}).items()}
    unrecorded = {key: name for key, name in plugins.named(config).items() if key not in contents}
    if unrecorded:
        with suppress(ResultsError):  # only resuming and replaying need the copy, and they report the damage
            copies = code.copies(folder, config)
            contents |= {key: copies[name].digest for key, name in unrecorded.items() if name in copies}
    return contents


def select_reads(contents: Contents) -> dict[str, str]:
    """Return the contents of the files that code opened by itself."""
    return {key: content for key, content in contents.items() if ":" in key}


def names_code(key: str) -> bool:
    """Return whether a setting may name the user's code."""
    return plugins.KEYS.fullmatch(key) is not None


def remove_code_folders(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings, given by dotted key, with `mine.py:Net` in place of `/project/mine.py:Net`."""
    return {
        key: code.remove_folder(value) if isinstance(value, str) and ".py:" in value and names_code(key) else value
        for key, value in settings.items()
    }


def identify(settings: Mapping[str, str], contents: Contents) -> dict[str, str]:
    """Return settings, given by dotted key, in a form that is equal where the inputs are equal, wherever these lie.

    A file becomes `@HASH`, and code loses its folder. A group gets the hash of its code, as `model.source_code` if it
    defines the problem and else as `optimizer.code`, and its reads as `model.read_files`.
    """
    identified, reads = remove_code_folders(settings), select_reads(contents)
    for key, implied in IMPLIED.items():
        if identified.get(key) in (None, implied):
            identified.pop(key, None)
    sources: dict[str, str] = {}
    for key, content in sorted(contents.items()):
        group = key.partition(".")[0]
        if key in reads:
            earlier, file = identified.get(f"{group}.read_files", ""), PurePath(key.partition(":")[2]).name
            identified[f"{group}.read_files"] = f"{earlier},{file}@{content[:SHOWN]}".lstrip(",")
        elif names_code(key):
            name = f"{group}.source_code" if affects(key, Affects.TABLE) else f"{group}.code"
            sources[name] = sources.get(name, "") + content
        else:
            identified[key] = f"@{content[:SHOWN]}"
    for name, joined in sources.items():
        identified[name] = f"{identified.get(name, '')}@{hashlib.sha256(joined.encode()).hexdigest()[:SHOWN]}"
    return identified


def select_problem(settings: Mapping[str, str]) -> dict[str, str]:
    """Return those of some identified settings that must be equal for results to be compared."""
    return {key: value for key, value in settings.items() if affects(key, Affects.TABLE)}


def list_consequences(key: str) -> list[str]:
    """Return the hashes among identified settings that may change because a setting of the problem does."""
    if not affects(key, Affects.TABLE):
        return []
    group = key.partition(".")[0]
    loaded = [name for name in LOADED if group in ("dataset", name.partition(".")[0])]  # data decide a model's shapes
    return [*loaded, f"{group}.source_code"] if names_code(key) else loaded


def name_files(identified: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
    """Return identified settings for readers, with the name of each file before its hash: `rows.csv@9f2c41d0`."""
    names = {key: PurePath(settings[key]).name for key in (*FILES, PRETRAINED) if key in settings}
    return {key: names.get(key, "") + value if value.startswith("@") else value for key, value in identified.items()}


def remove_hashes(value: str) -> str:
    """Return `rows.csv` for `rows.csv@9f2c41d0`, and an empty text for a hash without a name."""
    return _HASHES.sub("", value)


def find_changes(recorded: Contents, current: Contents) -> list[str]:
    """Return the keys of the recorded inputs that have another content now, or unless they are reads, none."""
    current = {**select_reads(recorded), **current}
    return [key for key, content in recorded.items() if current.get(key) != content]


def name_source(key: str, config: Mapping[str, Any]) -> str:
    """Return the setting that points to an input, with its value, such as `model=net.py:build` for `WEIGHTS`."""
    settings = remove_code_folders(flat(config))
    *preferred, last = SOURCES.get(key, (key,))
    setting = next((setting for setting in preferred if settings.get(setting)), last)
    return f"{setting.removesuffix('.name')}={settings.get(setting)}"


def describe_change(key: str, config: Mapping[str, Any]) -> str:
    """Return words for a changed input, such as `other data in dataset.file=rows.csv`."""
    key, _, file = key.partition(":")
    if file:
        kind = f"contents of {file}, read by"
    elif names_code(key):
        kind = "code in"
    elif key in (*WITHIN, PRETRAINED):
        kind = "weights in"
    else:
        kind = {SAMPLES: "data from", FROZEN: "frozen weights in", WEIGHTS: "weights loaded by"}.get(key, "data in")
    return f"other {kind} {name_source(key, config)}"
