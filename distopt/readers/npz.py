"""The user's own arrays in a NumPy .npz file."""

import zipfile
from typing import Any, NamedTuple

import numpy as np
from numpy.lib import format as npy

from distopt.datasets.dataset import as_float32, finite
from distopt.datasets.mapped import Mapped
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec
from distopt.datasets.transforms.whitening import Whitener
from distopt.errors import DataError, listed
from distopt.readers.labelled import label_samples
from distopt.readers.labels import RawLabels
from distopt.system.files.npz import array_place, members, read_array
from distopt.system.files.untrusted import regular

LARGE = 64 << 20  # bytes of features from which on they stay in the file


class Options(NamedTuple):
    """The names of the arrays."""

    train_x: str
    train_y: str
    validation_x: str | None
    validation_y: str | None
    key: str | None


def read(spec: DataSpec[Options], pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Read features (N, ...) and labels (N,); raises DataError for a damaged file, or a missing or wrong array."""
    file = spec.file
    with file.reading():
        path = regular(file.path)
        with path.open("rb") as stream:
            if stream.read(len(npy.MAGIC_PREFIX)) == npy.MAGIC_PREFIX:
                raise DataError(f"{file.setting}: holds one array without a name; save with numpy.savez")
        with zipfile.ZipFile(path) as archive:
            parts = ("train", "validation") if spec.options.validation_x else ("train",)
            x, y = zip(*(_read_part(archive, spec, part) for part in parts), strict=True)
            keys = _read_array(archive, spec, "key") if spec.key else None
    notes.describe(f"{file.path}: {len(y[0]):,} samples of {'x'.join(map(str, x[0].shape[1:]))} numbers")
    labels = RawLabels(y, file.path, f"dataset.train_y={spec.options.train_y}")
    raw = label_samples(x, labels, spec, notes, keys=(keys, None), validation_origin="of dataset.validation_x")
    return raw._replace(transforms=[Whitener])


def _read_part(archive: zipfile.ZipFile, spec: DataSpec[Options], part: str) -> tuple[Any, np.ndarray]:
    x, y = _read_array(archive, spec, f"{part}_x"), _read_array(archive, spec, f"{part}_y")
    if x.ndim < 2 or x.dtype.kind not in "fiub":
        found = f"{part} features of shape {x.shape} and type {x.dtype}"
        raise DataError(f"{spec.file.path}: {found}, expected numbers with one row per sample")
    y = y[:, 0] if y.ndim == 2 and y.shape[1] == 1 else y
    is_multi_label = spec.kind == "labels" and y.ndim == 2
    if (y.ndim != 1 and not is_multi_label) or y.dtype.kind not in "fiubU":
        found = f"{part} labels of shape {y.shape} and type {y.dtype}"
        remedy = "; set dataset.kind=labels for several of 0 and 1" if y.ndim == 2 else ""
        raise DataError(f"{spec.file.path}: {found}, expected one class or number per sample{remedy}")
    return as_float32(finite(x, spec.file.path, f"{part} features: a value")), y


def _read_array(archive: zipfile.ZipFile, spec: DataSpec[Options], option: str) -> Any:
    """Return the array that an option names; features that are large and not compressed stay in the file."""
    name = getattr(spec.options, option)
    arrays = members(archive)
    if name not in arrays:
        raise DataError(f"dataset.{option}={name}: no such array in {spec.file.path}, it has {listed(arrays)}")
    member = arrays[name]
    if option.endswith("x") and member.file_size >= LARGE and (place := array_place(archive, member)):
        return Mapped(spec.file.path, *place)
    return read_array(archive, member)
