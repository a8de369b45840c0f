"""The last step for a table's features: those that fit into memory are computed once."""

from dataclasses import dataclass
from typing import Any, Self

from distopt.datasets.dataset import Dataset
from distopt.datasets.mapped import Lazy, list_mapped
from distopt.datasets.transforms.base import Fitting, Transform

SMALL = 256 << 20  # bytes of features that are kept in memory, however few cells they come from
GROWTH = 4  # beyond that, how many times the bytes of the raw values they may have; reading the table took as many


@dataclass(frozen=True)
class Preloader(Transform):
    """Computes the features of a table in memory, unless one-hot encoding makes them far larger than the table."""

    limit: int  # bytes

    @classmethod
    def fit(cls, data: Dataset, fitting: Fitting) -> Self:
        return cls(max(SMALL, GROWTH * fitting.raw_features.values.nbytes))

    def apply(self, x: Any) -> Any:
        is_loaded = isinstance(x, Lazy) and not list_mapped(x) and x.nbytes <= self.limit
        return x[:] if is_loaded else x

    def export(self, shape: tuple[int, ...]) -> list[str]:
        return []
