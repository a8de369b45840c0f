"""What an export says about itself: its settings, the run's preprocessing, and how to apply both to raw samples."""

import json
import re
from collections.abc import Mapping
from pathlib import PurePath
from typing import Any

import numpy as np

from distopt.adapters.layouts import SAME
from distopt.datasets.tabular.delimited import list_pandas_arguments
from distopt.datasets.transforms.columns import ColumnEncoder
from distopt.datasets.transforms.pictures import ImageDecoder
from distopt.datasets.transforms.stored import export_transforms
from distopt.datasets.transforms.targets import export_decoding
from distopt.models.outputs import POSITIVE_CLASS
from distopt.tasks.target_units import UNITS
from distopt.trained.saved import Saved
from distopt.training.plan import state_dict
from distopt.training.plan.preprocessing import METADATA as PREPROCESSING

USAGE = "distopt.usage"
IMAGES = "image files, PIL images or arrays of shape (height, width, channels)"


def metadata(saved: Saved) -> dict[str, str]:
    """Return the metadata of an export. It is meant to be shared, so paths lose their folders."""
    run, parts = saved.run, saved.encoding.arrays
    found = {"distopt.model": json.dumps(_without_folders(run.config["model"])), "distopt.run": run.folder.name}
    if saved.encoding.storable:
        found[PREPROCESSING] = json.dumps({name: _plain(array) for name, array in parts.items()})
    own_loss = "reduction" in (run.info.get("adapter") or {})
    if saved.shape and saved.kind in ("classes", "labels", "numbers") and not (saved.sparse or own_loss):
        found[USAGE] = "\n".join(_usage(saved))
    return found


def _usage(saved: Saved) -> list[str]:
    """Return lines of Python that compute the run's predictions `y` of raw samples `x`."""
    assert saved.shape is not None
    info = saved.run.info
    is_old_module = info.get("converted") and state_dict.KEY not in info  # whose notes may lack the input layout
    notes = dict(saved.task.notes) if is_old_module else info.get("adapter") or {}
    source = f"the JSON in {PREPROCESSING}" if saved.encoding.storable else "too large to export; use the run's predict"
    if saved.run.config["model"]["name"] == "hf":
        given, call = "texts", f"tokenizer(x, padding=True, truncation=True, max_length={saved.shape[0]}"
        if decoder := ImageDecoder.restore(saved.encoding):
            given, call = IMAGES, "image_processor([*map(decode, x)]"
        lines = [f"# x: a list of {given}; p: {source}", *(decoder.export_opening() if decoder else ())]
        lines += [f'x = {call}, return_tensors="pt")', "y = model(**x).logits.detach().numpy()"]
    else:
        lines = [f"# x: {_describe_samples(saved)}; p: {source}", *export_transforms(saved.encoding, saved.shape)]
        if (layout := notes.get("input", SAME)) != SAME:
            lines.append(f"x = {layout}")
        if "adapter" not in info and not notes and len(saved.shape) > 1:
            lines += ["# this run did not record whether x was also flattened, or its channel axis added or moved"]
        built = f", built with {notes['arguments']}" if "arguments" in notes else ""
        lines += [f"y = model(x.astype(np.{notes.get('dtype', 'float32')}))  # in evaluation mode{built}"]
    if UNITS in notes:
        return [*lines, "y = y.reshape(-1)"]
    are_probabilities = notes.get("outputs") == "probabilities"
    decoding = export_decoding(
        saved.kind, saved.encoding, are_probabilities=are_probabilities, has_single_output=POSITIVE_CLASS in notes
    )
    return [*lines, decoding]


def _describe_samples(saved: Saved) -> str:
    """Return what `x` is; of a table, with the call that reads a CSV file such as the run's."""
    if ImageDecoder.restore(saved.encoding):
        return f"a list of {IMAGES}"
    if saved.encoding.columns is None:
        return f"an array of raw samples of shape {saved.shape}"
    detected = (saved.run.info.get("detected") or {}).get("file", {})
    arguments = list_pandas_arguments(detected) | saved.encoding.cells
    if saved.encoding.fill is not None:  # the lines parse numbers, and pandas would make 1.1 of the category 1.10
        arguments["dtype"] = "str"
    if (encoder := ColumnEncoder.restore(saved.encoding)) and encoder.gap_words:
        arguments["keep_default_na"] = False
    return f"a DataFrame, as of pd.read_csv(file{''.join(f', {name}={value!r}' for name, value in arguments.items())})"


def _without_folders(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _without_folders(each) for key, each in value.items()}
    if isinstance(value, list):
        return [*map(_without_folders, value)]
    return PurePath(value).name if isinstance(value, str) and re.match("(~|file:)?/.", value) else value


def _plain(array: np.ndarray) -> object:
    """Return an array for JSON, which has null for what is infinite."""
    return (np.where(np.isfinite(array), array, np.array(None)) if array.dtype.kind == "f" else array).tolist()
