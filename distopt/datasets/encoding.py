"""How a data set's source became its samples: what new samples and predictions need, without the data."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

import numpy as np

from distopt.errors import DataError

FILE = "preprocessing.npz"  # in a run's folder
MOST = 16 << 20  # bytes that a run stores; a larger encoding is fitted to the data again
CELLS = ("na_values", "keep_default_na", "decimal")
FAR = 10  # standard deviations between two means from which the unit seems to be another


class Encoding(NamedTuple):
    """The fitted preprocessing. Every part is an array of numbers or text, or None where it does not apply."""

    columns: np.ndarray | None = None  # names of a table's features, in order; of ratings, of the user and the item
    brightest: np.ndarray | None = None  # the pixel value that became 1
    mean: np.ndarray | None = None  # standardization of each feature: (x − mean) / std
    std: np.ndarray | None = None  # infinite for a constant feature
    whitening_mean: np.ndarray | None = None  # see `distopt.datasets.transforms.whitening`
    whitening: np.ndarray | None = None
    classes: np.ndarray | None = None  # names of the classes or labels, in the order of the outputs
    target: np.ndarray | None = None  # mean and scale of the numbers to predict: y = mean + scale · output
    users: np.ndarray | None = None  # their identifiers in the source, as text
    items: np.ndarray | None = None
    fill: np.ndarray | None = None  # with the next three, see `distopt.readers.transforms.columns`
    categories: np.ndarray | None = None
    owners: np.ndarray | None = None
    baselines: np.ndarray | None = None
    strays: np.ndarray | None = None  # words that were imputed in columns of numbers
    na_values: np.ndarray | None = None  # with the next two, the settings by which cells were read
    keep_default_na: np.ndarray | None = None
    decimal: np.ndarray | None = None
    whitening_epsilon: np.ndarray | None = None
    indices: np.ndarray | None = None  # of sparse features: the first index in the file, and their number
    chat_template: np.ndarray | None = None  # of instruction records; empty if they were concatenated without one
    fields: np.ndarray | None = None  # of a user's samples: their `distopt.tasks.fields.Structure`, as JSON
    pixel_range: np.ndarray | None = None  # with the next, see `distopt.readers.transforms.pictures.ImageDecoder`
    image_shape: np.ndarray | None = None
    charset: np.ndarray | None = None  # the text encoding of a table of delimited text
    separator: np.ndarray | None = None  # see `read_separator`

    @property
    def arrays(self) -> dict[str, np.ndarray]:
        """Return the parts that apply, by name."""
        return {name: part for name, part in zip(self._fields, self, strict=True) if part is not None}

    @property
    def cells(self) -> dict[str, Any]:
        """Return the settings by which a table's cells were read."""
        return {name: part.tolist() for name, part in self.arrays.items() if name in CELLS}

    def with_cells(
        self, na_values: Iterable[Any] | None, keep_default_na: bool, decimal: str, detected: Mapping[str, Any]
    ) -> "Encoding":
        """Return it with those of `cells` that it lacks, and likewise with what was `detected` of a table's dialect."""
        parts = np.array([*map(str, na_values or ())], str), np.asarray(keep_default_na), np.asarray(decimal)
        dialect = {"charset": detected.get("encoding"), "separator": read_separator(detected)}
        added = dict(zip(CELLS, parts, strict=True)) | {name: np.asarray(it) for name, it in dialect.items() if it}
        return Encoding(**added | self.arrays)

    @property
    def storable(self) -> bool:
        """Return whether it is small, and needs no pickle."""
        parts = self.arrays.values()
        return sum(part.nbytes for part in parts) <= MOST and not any(part.dtype.hasobject for part in parts)


def read_separator(detected: Mapping[str, Any]) -> str:
    """Return what tells a table's dialect from others: its separator, or else its format; empty if it is unknown."""
    return str(detected.get("sep", detected.get("format", "")))


class Source(NamedTuple):
    """The preprocessing of a trained model, which new data inherit; empty if there is no such model."""

    setting: str = ""  # that names the model, with its value
    encoding: Encoding = Encoding()
    teacher: Encoding | None = None  # in place of both: files are read as a teacher's were, and the rest is fitted

    @property
    def precedent(self) -> Encoding:
        """The encoding that says how files are read."""
        return self.teacher or self.encoding

    def has_columns(self, columns: Iterable[str]) -> bool:
        """Return whether the model was trained on these columns of a table."""
        return self.encoding.columns is not None and self.encoding.columns.tolist() == list(columns)

    def refusal(self, cause: str, remedy: str) -> DataError:
        """Return the error for data that the model cannot take."""
        refit = "set refit_preprocessing=true to apply the weights by position"
        return DataError(f"{self.setting}: {cause}; {remedy}, or {refit}")
