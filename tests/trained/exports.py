"""Using an export as somebody without distopt would: by the lines of Python in its metadata."""

import json

import numpy as np
import pandas as pd
from safetensors import safe_open


def predictions(path, x, **names):
    """Return an export's predictions of raw samples, given its `model` and perhaps its `tokenizer`."""
    if path.is_dir():
        metadata = json.loads((path / "distopt.json").read_text())
    else:
        with safe_open(path, "numpy") as file:
            metadata = file.metadata()
    names |= {"np": np, "pd": pd, "x": x, "p": json.loads(metadata["distopt.preprocessing"])}
    exec(metadata["distopt.usage"], names)
    return names["y"]


def score(run, metric="loss"):
    """Return the last value of a metric on the validation set."""
    return float(run.evals.query("split == 'validation'")[metric].iloc[-1])
