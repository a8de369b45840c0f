"""The options of all readers of tables."""

from typing import Any, Literal, NamedTuple

from distopt.datasets.cells import GAPS, list_gaps
from distopt.datasets.encoding import Encoding
from distopt.datasets.spec import DataSpec
from distopt.readers.tabular.precedent import Precedent

Column = str | int  # a name or a position


class TableOptions(NamedTuple):
    """How a table is written, and what its columns are for; see `conf/dataset/csv.yaml` and `ratings.yaml`."""

    encoding: str = "auto"
    skip_rows: int | str = "auto"
    header: bool | str = "auto"
    sep: str = "auto"
    decimal: str = "auto"
    na_values: list[Any] | None = None
    keep_default_na: bool = True
    clean: bool = True
    standardize: bool = True
    index_col: Column | None = None  # or False
    features: list[Column] | None = None
    categorical: list[Column] | Literal[False] | None = None
    label: Column | list[Column] | None = None
    key: str | None = None
    text: str | None = None
    user: Column | None = None
    item: Column | None = None
    rating: Column | None = None
    precedent: Precedent | None = None  # no setting, see `inherit_reading`; None: each file is judged alone
    follows_schema: bool = False  # no setting either: whether the columns that a file declares categorical are so

    @property
    def is_literal(self) -> bool:
        """Whether the values of a declared column are taken as they are written."""
        return self.follows_schema and self.clean

    @property
    def named_columns(self) -> list[Column]:
        """The columns that are given a use."""
        labels = self.label if isinstance(self.label, list) else [self.label]
        features = *(self.features or ()), *(self.categorical or ())
        columns = *features, *labels, self.key, self.text, self.user, self.item, self.rating
        return [column for column in columns if column is not None]

    def list_gaps(self, defaults: frozenset[str] = GAPS) -> frozenset[str]:
        """Return the texts, in lower case, that stand for a missing value."""
        return list_gaps(self.na_values, self.keep_default_na, defaults)


TableSpec = DataSpec[TableOptions]


def inherit_reading(spec: TableSpec, trained: Encoding) -> TableSpec:
    """Return a spec whose files are read as a trained model's table was, where the options have their defaults."""
    options = spec.options
    cells = trained.cells
    precedent = Precedent.restore(trained)
    if options.decimal != "auto":  # also for formats without a dialect
        precedent = precedent._replace(decimal=options.decimal)
    return spec.with_options(
        na_values=cells.get("na_values") if options.na_values is None else options.na_values,
        keep_default_na=options.keep_default_na and cells.get("keep_default_na", True),
        precedent=precedent,
        follows_schema=options.categorical is not False,
    )


def make_cache_key(spec: TableSpec, *names: str) -> list[Any]:
    """Return the values of some options; None for one that the reader neither offers nor has inherited."""
    values, defaults = spec.options._asdict(), TableOptions()._asdict()
    return [values[name] if spec.offers(name) or values[name] != defaults[name] else None for name in names]
