"""Transforms of what is predicted, and their inverse for a model's outputs."""

from typing import Any

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import FAR, Encoding, Source
from distopt.datasets.notes import Notes


def scale_targets(data: Dataset, mean: float, scale: float) -> Dataset:
    """Return data whose last array is (y − mean) / scale, as float32."""
    data = data.map_parts(lambda *arrays: (*arrays[:-1], ((arrays[-1] - mean) / scale).astype(np.float32)))
    return data.encoded(target=[mean, scale])


def inherit_target_scale(data: Dataset, source: Source, notes: Notes) -> Dataset:
    """Return data whose scaled targets are converted to the unit of a trained model."""
    if data.encoding.target is None or source.encoding.target is None:
        return data
    mean, scale = data.encoding.target
    trained_mean, trained_scale = source.encoding.target
    shift, factor = (mean - trained_mean) / trained_scale, scale / trained_scale
    if data.kind == "numbers" and (abs(shift) > FAR or not 1 / FAR < factor < FAR):
        scales = f"its target was {trained_mean:.4g} ± {trained_scale:.4g}, and this one is {mean:.4g} ± {scale:.4g}"
        notes.warn(f"{source.setting}: {scales}; for another quantity set refit_preprocessing=true")
    data = data.map_parts(lambda *arrays: (*arrays[:-1], (arrays[-1] * factor + shift).astype(np.float32)))
    return data.encoded(target=source.encoding.target)


def renumber_classes(data: Dataset, outputs: np.ndarray, names: Any) -> Dataset:
    """Return data whose class or label i is number `outputs[i]` of a model with these names for its outputs."""
    data = data._replace(classes=len(names)).encoded(classes=names)
    if data.kind == "classes":
        return data.map_parts(lambda x, y: (x, outputs[y]))
    columns = np.full(len(names), len(outputs))  # a label that the data lack gets an appended column of zeros
    columns[outputs] = np.arange(len(outputs))
    return data.map_parts(lambda x, y: (x, np.pad(y, ((0, 0), (0, 1))).take(columns, 1)))


def decode_outputs(outputs: np.ndarray, kind: str, encoding: Encoding) -> np.ndarray:
    """Return predictions in the terms of the data's source: units, class names or identifiers."""
    if encoding.target is not None:
        return encoding.target[0] + encoding.target[1] * outputs.reshape(-1).astype(np.float64)
    if kind == "labels":
        return outputs > 0
    if kind == "ranking" and encoding.items is not None:
        return encoding.items[np.argsort(-outputs, axis=1, kind="stable")]
    return outputs.argmax(axis=-1) if encoding.classes is None else encoding.classes[outputs.argmax(axis=-1)]


def export_decoding(kind: str, encoding: Encoding, *, are_probabilities: bool, has_single_output: bool = False) -> str:
    """Return `decode_outputs` as a line of Python; see `Transform.export`."""
    if encoding.target is not None:
        return 'y = p["target"][0] + p["target"][1] * y.reshape(-1)'
    threshold = 0.5 if are_probabilities else 0
    if kind == "labels":
        return f"y = y > {threshold}"
    index = f"(y.reshape(-1) > {threshold}).astype(int)" if has_single_output else "y.argmax(-1)"
    return f"y = {index}" if encoding.classes is None else f'y = np.array(p["classes"])[{index}]'
