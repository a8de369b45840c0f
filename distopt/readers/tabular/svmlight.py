"""Sparse features in the format of SVMlight and LIBSVM: a line `label index:value index:value ...` per sample."""

import io
import re
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.encoding import Source
from distopt.datasets.mapped import Lazy
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec, InputFile
from distopt.errors import DataError
from distopt.readers.labelled import label_samples
from distopt.readers.labels import RawLabels
from distopt.readers.tabular import formats
from distopt.system.files import text
from distopt.system.files.shards import files_of
from distopt.system.files.untrusted import BROKEN, need, reason

ROOM, LINE_ROOM = 12, 150  # most bytes of memory per byte and per line of text, measured with single digits and labels
PADDED = 8  # bytes of an index and a value
SMALL = 1 << 25  # bytes up to which all samples are padded beforehand, however uneven
UNEVEN = 8  # a longest sample that is this many times as long as half of them is told
COUNTS = re.compile(rb"\A[ \t]*\d+[ \t]+\d+[ \t]+\d+[ \t]*$", re.MULTILINE)  # of samples, features and labels
LABELS = re.compile(rb"^[ \t]*[-+.\d]++(?:[ \t]*,[ \t]*[-+.\d]++(?!:))+", re.MULTILINE)


class Options(NamedTuple):
    """How the features are indexed."""

    features: int | None
    zero_based: bool | str


def read(spec: DataSpec[Options], pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Read one or two files; features stay sparse, as pairs (index, value) padded to the longest sample.

    Indices start at 0 or 1; `zero_based=auto` takes 1 if no file has the index 0. There are `features` of them, or as
    many as the highest index says. With `kind=labels` a line begins with any number of labels, `a,b,c`.

    Raises:
        DataError: a file is missing, damaged or empty, does not fit into memory, or has values that are not finite or
            more features than `features`.
    """
    matrices, y = _parsed([_content(file) for file in spec.files], spec)
    base, size = _indices(matrices, spec.options, pretrained.source)
    for file, matrix in zip(spec.files, matrices, strict=True):
        matrix.indices -= base
        _check(matrix, file, spec)

    lengths = np.concatenate([np.diff(matrix.indptr) for matrix in matrices])
    longest, median = max(1, int(lengths.max())), int(np.median(lengths))
    spread = f"half of them have at most {median:,} values, the longest has {longest:,}"
    notes.describe(f"{spec.file.path}: {matrices[0].shape[0]:,} samples of {size:,} features; {spread}")

    padded_bytes = PADDED * longest * len(lengths)
    if padded_bytes > max(SMALL, UNEVEN * PADDED * int(lengths.sum())):
        x: list[Any] = [(Padded(matrix, longest, size, 0), Padded(matrix, longest, size, 1)) for matrix in matrices]
    else:
        with spec.file.reading():  # the split makes a copy
            need(2 * padded_bytes, f"{spec.file.path}, every sample padded to {longest:,} values,")
        x = [padded(matrix, longest, size) for matrix in matrices]
    names, y = _indicators(y) if spec.kind == "labels" else ([], y)
    labels = RawLabels(y, spec.file.path, f"labels of {spec.file.path}", names)
    raw = label_samples(x, labels, spec, notes, shape=(size,))
    return raw._replace(assemble=lambda split: raw.assemble(split).encoded(indices=[base, size]))


def _indices(matrices: Sequence[Any], options: Options, source: Source) -> tuple[int, int]:
    """Return the index of the first feature, and the number of features; raises DataError."""
    given, size = options.zero_based, options.features
    end = max(int(matrix.indices.max(initial=0)) for matrix in matrices) + 1
    base = int(all(matrix.nnz and matrix.indices.min() > 0 for matrix in matrices) if given == "auto" else not given)
    if source.encoding.indices is not None:
        first, count = map(int, source.encoding.indices)
        if (given == "auto" and base < first) or end - (base := first if given == "auto" else base) > count:
            cause = f"has the indices {first} to {first + count - 1}, and the data have others"
            raise source.refusal(cause, "remove these or set dataset.zero_based")
        size = size or count
    return base, size or max(1, end - base)


def _content(file: InputFile) -> bytes:
    with file.reading():
        paths = files_of(file.path)
        formats.require(paths[0], "svmlight", "text")
        content = b"\n".join(_plain(b"".join(text.as_utf8(path, per_byte=ROOM))) for path in paths)
        need(LINE_ROOM * content.count(b"\n"), paths[0].name)
    return content


def _plain(content: bytes) -> bytes:
    """Return a file without a first line of counts and spaces between labels."""
    if (counts := COUNTS.match(content)) and b":" in content:
        content = content[counts.end() :]
    return LABELS.sub(lambda labels: b"".join(labels[0].split()), content) if b"," in content else content


def _parsed(contents: list[bytes], spec: DataSpec[Options]) -> tuple[list[Any], list[Any]]:
    """Return a matrix in compressed rows and the labels of each file.

    Raises:
        DataError: a line is damaged; the message has its number.
    """
    try:
        found = _parse(contents, spec)
    except BROKEN:
        for file, content in zip(spec.files, contents, strict=True):
            _refuse(content, file, spec)
        raise
    return found[::2], found[1::2]


def _parse(contents: list[bytes], spec: DataSpec[Options]) -> list[Any]:
    from sklearn.datasets import load_svmlight_files

    found: list[Any] = load_svmlight_files(
        [io.BytesIO(content) for content in contents],
        dtype=np.float32,
        multilabel=spec.kind == "labels",
        zero_based=True,
    )
    if spec.options.zero_based is False and any(0 in matrix.indices for matrix in found[::2]):
        raise ValueError("Invalid index 0")
    return found


def _refuse(content: bytes, file: InputFile, spec: DataSpec[Options]) -> None:
    """Raise DataError if a file cannot be read, for its first line that cannot, which is found by halving."""
    lines = content.split(b"\n")

    def wrong(some: list[bytes]) -> str | None:
        try:
            _parse([b"\n".join(some)], spec)
        except BROKEN as error:
            return reason(error)
        return None

    if wrong(lines) is None:
        return
    first, last = 0, len(lines)  # the line is one of these
    while last - first > 1:
        middle = (first + last) // 2
        first, last = (first, middle) if wrong(lines[first:middle]) else (middle, last)
    why = wrong(lines[first:last])
    way = "; set dataset.zero_based=auto" if spec.options.zero_based is False and "Invalid index 0" in f"{why}" else ""
    if spec.kind != "labels" and LABELS.match(lines[first]):
        way = "; for several labels per sample set dataset.kind=labels"
    raise DataError(f"{file.setting}: line {first + 1} is not `label index:value index:value ...` ({why}){way}")


def _check(matrix: Any, file: InputFile, spec: DataSpec[Options]) -> None:
    """Refuse a file without samples, with values that are not finite, or with too many features."""
    if not matrix.shape[0]:
        raise DataError(f"{file.setting}: holds no samples")
    bad = np.flatnonzero(~np.isfinite(matrix.data))
    if len(bad):
        rows = np.unique(np.searchsorted(matrix.indptr, bad, side="right")) - 1
        raise DataError(
            f"{file.setting}: a value is missing or not finite in {len(rows)} samples, first in sample {rows[0]} "
            "(counted from 0); leave it out, which makes it 0, or fill it"
        )
    most, size = int(matrix.indices.max(initial=-1)) + 1, spec.options.features
    if size and most > size:
        raise DataError(f"dataset.features={size}: {file.path} has {most} features")


def padded(matrix: Any, longest: int, size: int) -> tuple[np.ndarray, np.ndarray]:
    """Return the index and value of each entry, rows padded to one length with the index `size` and the value 0."""
    index = np.full((matrix.shape[0], longest), size, np.int32)
    value = np.zeros(index.shape, np.float32)
    there = np.arange(longest) < np.diff(matrix.indptr)[:, None]
    index[there], value[there] = matrix.indices, matrix.data
    return index, value


class Padded(Lazy):
    """The indices (part 0) or values (part 1) of a sparse matrix, whose rows are padded when they are read."""

    def __init__(self, matrix: Any, longest: int, size: int, part: int) -> None:
        """Take the arguments of `padded`."""
        self._given, self._part = (matrix, longest, size), part
        self.shape, self.dtype = (matrix.shape[0], longest), np.dtype(np.float32 if part else np.int32)

    def __getitem__(self, rows: Any) -> np.ndarray:
        (matrix, longest, size), places = self._given, np.arange(len(self))[rows] if isinstance(rows, slice) else rows
        return padded(matrix[np.ravel(places)], longest, size)[self._part].reshape(*np.shape(places), longest)


def _indicators(labels: list[list[tuple[float, ...]]]) -> tuple[list[str], list[np.ndarray]]:
    """Return the names of all labels, and per file which of them each sample has, 0 or 1.

    Where every sample has one of two labels, it is one label that holds or not: the greater one.
    """
    names = sorted({label for part in labels for sample in part for label in sample})
    place = {name: i for i, name in enumerate(names)}
    found = []
    for part in labels:
        y = np.zeros((len(part), len(names)), np.int8)
        rows = np.repeat(np.arange(len(part)), [len(sample) for sample in part])
        y[rows, [place[label] for sample in part for label in sample]] = 1
        found.append(y)
    if len(names) == 2 and all((y.sum(axis=1) == 1).all() for y in found):
        names, found = names[1:], [y[:, 1:] for y in found]
    return [f"{name:g}" for name in names], found
