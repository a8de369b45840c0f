"""Data for a model that is trained already: they get its preprocessing, matched by name.

Data that share no column, class, user or item with the model's are another problem, as in transfer learning: that part
is fitted anew, with a warning. Data that share some, and that the model cannot take, are refused.
"""

import numpy as np

from distopt.datasets.cells import places
from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import Encoding, Source
from distopt.datasets.notes import Notes
from distopt.datasets.transforms.targets import inherit_target_scale, renumber_classes
from distopt.errors import listed


def match_source(data: Dataset, source: Source, notes: Notes) -> Dataset:
    """Return data with the source's numbering of classes, users and items, and its unit of the target.

    This follows the split, which so stays that of a run without a source. For features, see `Transform.fit`.

    Raises:
        DataError: the model has no place for some of them.
    """
    for part in ("users", "items", "classes"):
        data = _renumber(data, source, part, notes)
    data = inherit_target_scale(data, source, notes)
    own, trained = data.encoding.arrays.keys(), source.encoding.arrays.keys()
    if (own | trained) & {"mean", "fill"} and "columns" in differences(data.encoding, source.encoding, absent=True):
        notes.warn(_describe_mismatch(source, "columns"))
    if "users" in own - trained:
        notes.warn(_describe_mismatch(source, "users"))
    if trained and "whitening" in own ^ trained:
        notes.warn(f"{source.setting}: only one of the two runs whitens its data; make dataset.whiten equal")
    if (own & trained) - {"brightest", "fields", "image_shape"} and not differences(data.encoding, source.encoding):
        notes.describe(f"{source.setting}: its preprocessing is applied to these data")
    return data


def differences(one: Encoding, other: Encoding, *, absent: bool = False) -> list[str]:
    """Return the parts by which two encodings give numbers another meaning; `absent`: also those that one lacks."""

    def same(a: np.ndarray | None, b: np.ndarray | None, absent: bool) -> bool:
        if a is None or b is None:
            return a is b or not absent
        if a.shape == b.shape and a.dtype.kind == b.dtype.kind == "f":
            return np.allclose(a, b, equal_nan=True)
        return bool(a.tolist() == b.tolist())

    parts = "columns", "categories", "mean", "std", "whitening_mean", "classes", "target", "users", "items", "indices"
    different = [name for name in parts if not same(getattr(one, name), getattr(other, name), absent)]
    if not same(one.pixel_range, other.pixel_range, absent=True):  # without one, images keep their upper byte
        different.append("pixel_range")
    return different


def _renumber(data: Dataset, source: Source, part: str, notes: Notes) -> Dataset:
    """Return data whose `classes`, `users` or `items` have the numbers that they have in the source."""
    own, trained = getattr(data.encoding, part), getattr(source.encoding, part)
    if own is None or trained is None:
        return data
    numbers = places(own.tolist(), trained.tolist(), cased=part != "classes").astype(np.int32)
    if (numbers < 0).all():
        notes.warn(_describe_mismatch(source, part))
        return data
    if (numbers < 0).any():
        cause = f"its {part} are {_listed(trained)}, and the data also have {_listed(own[numbers < 0])}"
        raise source.refusal(cause, "rename these or remove their rows")
    if part == "users":
        data = data.map_parts(lambda user, *rest: (numbers[user], *rest))
        return data._replace(shape=(len(trained), data.shape[1])).encoded(users=trained)
    if part == "items":
        numbers = np.append(numbers, np.int32(len(trained)))  # the number of items pads their lists
        is_ranking = data.kind == "ranking"
        data = data.map_parts(lambda user, item, last: (user, numbers[item], numbers[last] if is_ranking else last))
        return data._replace(shape=(data.shape[0], len(trained))).encoded(items=trained)
    if data.kind == "labels" and len(own) < len(trained) and not data.sparse:  # SVMlight names only labels that hold
        raise source.refusal(f"also has the labels {_listed(np.delete(trained, numbers))}", "add them to dataset.label")
    return renumber_classes(data, numbers, trained)


def _describe_mismatch(source: Source, part: str) -> str:
    names = getattr(source.encoding, part)
    cause = f"does not record its {part}" if names is None else f"the data have none of its {part} ({_listed(names)})"
    remedy = "if that is meant, set refit_preprocessing=true"
    return f"{source.setting}: {cause}, so its weights are applied by position; {remedy}"


def _listed(names: np.ndarray) -> str:
    return listed(map(str, names.tolist()), 5)
