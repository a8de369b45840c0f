"""What an export says about itself: its settings, the run's preprocessing, and how to apply both to raw samples."""

import json
import re
from collections.abc import Mapping
from pathlib import PurePath
from typing import Any

import numpy as np

from distopt.adapters.layouts import FLAT, SAME
from distopt.datasets.whitening import CONTRAST
from distopt.trained.saved import Saved
from distopt.training.plan import state_dict
from distopt.training.plan.preprocessing import METADATA as PREPROCESSING

USAGE = "distopt.usage"
#: by the part of the preprocessing that calls for it, a step from raw samples to a model's inputs
STEPS = {
    "pixel_range": 'x = x if x.dtype == np.uint8 else np.rint(np.interp(x, p["pixel_range"], (0, 255)))',
    "brightest": 'x = x / p["brightest"]',
    "std": 'x = (x - np.array(p["mean"])) / np.array([std or np.inf for std in p["std"]])',
}
TABLE = """features = []
for i, (name, fill) in enumerate(zip(p["columns"], p["fill"])):
    if fill is None:
        words = x[name].astype(str).str.split().str.join(" ").str.normalize("NFKC").str.casefold()
        features += [words == word for word, owner in zip(p["categories"], p["owners"]) if owner == i]
    else:
        features.append(pd.to_numeric(x[name], errors="coerce").fillna(fill))
x = np.stack(features, axis=1).astype(float)"""


def metadata(saved: Saved) -> dict[str, str]:
    """Return the metadata of an export. It is meant to be shared, so paths lose their folders."""
    run, parts = saved.run, saved.encoding.arrays
    found = {"distopt.model": json.dumps(_without_folders(run.config["model"])), "distopt.run": run.folder.name}
    if saved.encoding.storable:
        found[PREPROCESSING] = json.dumps({name: _plain(array) for name, array in parts.items()})
    own_loss = "reduction" in (run.info.get("adapter") or {})
    if saved.shape and saved.kind in ("classes", "labels", "numbers") and not (saved.sparse or own_loss):
        found[USAGE] = "\n".join(_usage(saved, parts))
    return found


def _usage(saved: Saved, parts: Mapping[str, np.ndarray]) -> list[str]:
    """Return lines of Python that compute the run's predictions `y` of raw samples `x`."""
    assert saved.shape is not None
    info = saved.run.info
    is_old_module = info.get("converted") and state_dict.KEY not in info  # whose notes may lack the input layout
    notes = dict(saved.task.notes) if is_old_module else info.get("adapter") or {}
    source = f"the JSON in {PREPROCESSING}" if saved.encoding.storable else "too large to export; use the run's predict"
    if saved.run.config["model"]["name"] == "hf":
        given, call = "texts", f"tokenizer(x, padding=True, truncation=True, max_length={saved.shape[0]}"
        if len(saved.shape) > 1:
            given, call = "PIL images", "image_processor(x"
        lines = [f"# x: a list of {given}; p: {source}", f'x = {call}, return_tensors="pt")']
        if "pixel_range" in parts:
            scaled = 'Image.fromarray(np.rint(np.interp(image, p["pixel_range"], (0, 255))).astype(np.uint8))'
            lines.insert(1, f'x = [{scaled} if image.mode[0] in "IF" else image for image in x]')
            lines.insert(2, f'x = [image.convert("{"L" if saved.shape[-1] == 1 else "RGB"}") for image in x]')
        lines += ["y = model(**x).logits.detach().numpy()"]
    else:
        cells = "".join(f", {name}={value!r}" for name, value in saved.encoding.cells.items())
        given = (
            f"a DataFrame, as of pd.read_csv(file{cells})"
            if "columns" in parts
            else f"an array of raw samples of shape {saved.shape}"
        )
        lines = [f"# x: {given}; p: {source}", *_inputs(parts, saved.shape, notes.get("input", SAME))]
        if "adapter" not in info and not notes and len(saved.shape) > 1:
            lines += ["# this run did not record whether x was also flattened, or its channel axis added or moved"]
        built = f", built with {notes['arguments']}" if "arguments" in notes else ""
        lines += [f"y = model(x.astype(np.{notes.get('dtype', 'float32')}))  # in evaluation mode{built}"]
    if "target" in parts:
        return [*lines, 'y = p["target"][0] + p["target"][1] * y.reshape(-1)']
    if saved.kind == "labels":
        return [*lines, f"y = y > {0.5 if notes.get('outputs') == 'probabilities' else 0}"]
    return [*lines, 'y = np.array(p["classes"])[y.argmax(-1)]' if "classes" in parts else "y = y.argmax(-1)"]


def _inputs(parts: Mapping[str, np.ndarray], shape: tuple[int, ...], layout: str) -> list[str]:
    lines = []
    if len(parts.get("owners", ())):
        lines.append(TABLE)
    elif "columns" in parts:
        lines.append('x = x[p["columns"]].apply(pd.to_numeric, errors="coerce").to_numpy(float)')
        lines += ['x = np.where(np.isnan(x), p["fill"], x)'] * ("fill" in parts)
    lines += [step for part, step in STEPS.items() if part in parts]
    if "whitening" in parts:
        contrast = f"x = (x - x.mean(1, keepdims=True)) / np.sqrt(x.var(1, keepdims=True) + {CONTRAST})"
        lines += [f"x = {FLAT}", contrast] * (len(shape) > 1)
        lines.append(f'x = ((x - p["whitening_mean"]) @ np.array(p["whitening"])).reshape{(-1, *shape)}')
    return lines + [f"x = {layout}"] * (layout != SAME)


def _without_folders(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _without_folders(each) for key, each in value.items()}
    if isinstance(value, list):
        return [*map(_without_folders, value)]
    return PurePath(value).name if isinstance(value, str) and re.match("(~|file:)?/.", value) else value


def _plain(array: np.ndarray) -> object:
    """Return an array for JSON, which has null for what is infinite."""
    return (np.where(np.isfinite(array), array, np.array(None)) if array.dtype.kind == "f" else array).tolist()
