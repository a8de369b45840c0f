"""Tables from files of any format, and from their shards: columns of numbers and of text, and what is no feature."""

import re
from collections import ChainMap, Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from itertools import chain, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from distopt.datasets.cells import (
    GAPS,
    SAMPLED,
    STRAYS,
    SWAPPED,
    decimal_of,
    distinct,
    folded,
    number,
    numbers,
    places,
    tidy,
)
from distopt.datasets.encoding import Encoding, read_separator
from distopt.datasets.spec import InputFile
from distopt.errors import DataError
from distopt.readers.tabular import arff, delimited, formats, jsonl
from distopt.readers.tabular.columns import NO_CLASS, ROOM, Parquet, kind, opened
from distopt.readers.tabular.dialect import Dialect, detect
from distopt.readers.tabular.options import TableOptions
from distopt.readers.tabular.precedent import Precedent, describe_inherited_decimal, is_unicode
from distopt.system.files import text

if TYPE_CHECKING:
    import pandas as pd
    import pyarrow as pa

UNNAMED = re.compile(r"Unnamed: \d+|__index_level_\d+__")  # what pandas calls columns without a name
PIECE = 64 << 20  # bytes of memory for a piece of a table, by estimate
NAMELESS, EMPTY = "row numbers without a name", "no name, no values"  # why columns are no features by themselves
FIRST_NAMED = 15  # columns that an error lists from the beginning
LAST_NAMED = 5  # and from the end


class Frame(NamedTuple):
    """A table with columns of numbers, truth values and text."""

    table: "pd.DataFrame"
    apart: dict[str, str]  # columns that are features only if they are named, and why
    unread: dict[str, str]  # columns of other types, and what they are
    detected: dict[str, Any]  # its format, and of delimited text the settings that read it
    skipped: Sequence[int] = ()  # see `Dialect`
    faults: Mapping[str, str] = {}  # malformed columns, each with the error that its use raises
    subheaders: int = 0  # see `Dialect`
    precedent: Precedent | None = None  # with which it was read
    inherited: Mapping[str, str] = {}  # see `Dialect`; by the name of the shard
    categorical: Collection[str] = ()  # the columns that its file declares so

    @property
    def texts(self) -> list[str]:
        """The columns that hold no numbers or truth values."""
        return [*self.table.select_dtypes(exclude=["number", "bool"]).columns]

    @property
    def decimal(self) -> str:
        """The decimal sign of numbers that are kept as text."""
        if "decimal" in self.detected:
            return str(self.detected["decimal"])
        if self.precedent and self.precedent.decimal:
            return self.precedent.choose_decimal({name: self.sample_texts(name) for name in self.texts})
        columns = [self.table[name].head(SAMPLED).dropna() for name in self.texts]
        return decimal_of(tidy(cell) for cells in columns for cell in cells)[0] or "."

    def sample_texts(self, name: str) -> list[str]:
        """Return the tidy texts among the first cells of a column."""
        return [tidy(cell) for cell in self.table[name].head(SAMPLED) if isinstance(cell, str)]

    def is_literal(self, name: str, options: TableOptions) -> bool:
        """Return whether a column is taken as it is written, since this table or the first one declares it."""
        is_inherited = self.precedent is not None and folded(name) in self.precedent.literal
        return options.is_literal and (name in self.categorical or is_inherited)

    def list_gaps(self, name: str, options: TableOptions, defaults: frozenset[str] = GAPS) -> frozenset[str]:
        """Return the texts that mean a missing value in a column of categories, where a declared `NA` does not."""
        if options.is_literal and name in self.categorical:
            defaults = frozenset([arff.MISSING] if "sep" in self.detected else [])
        elif options.is_literal and self.precedent:
            defaults = defaults.difference(self.precedent.literal.get(folded(name), ()))
        return options.list_gaps(defaults)

    def pass_on(self, options: TableOptions) -> TableOptions:
        """Return the options for a later table, with this one as its precedent."""
        if options.precedent is None or self.table.empty:
            return options
        decimal, texts = self.decimal, self.texts
        worded = [name for name in texts if numbers(self.table[name].head(SAMPLED), decimal)[1].mean() > STRAYS]
        categories = {*options.precedent.texts}.difference(options.precedent.numbers).union(map(folded, worded))
        numeric = tuple(name for name in map(folded, self.table.columns) if name not in categories)
        charset = self.detected.get("encoding", "utf-8")
        charset = options.precedent.charset if is_unicode(charset) else charset
        precedent = Precedent(decimal, charset, numeric, tuple(map(folded, texts)), read_separator(self.detected))
        literal = dict(options.precedent.literal)
        for name in [name for name in self.table.columns if options.is_literal and name in self.categorical]:
            words = GAPS.intersection(map(folded, distinct(self.table[name])[1])) - self.list_gaps(name, options)
            literal[folded(name)] = sorted(words.union(literal.get(folded(name), ())))
        return options._replace(precedent=precedent._replace(literal=literal))

    def record_reading(self, encoding: Encoding, options: TableOptions) -> Encoding:
        """Return an encoding that also says how this table was read, for `inherit_reading`."""
        return encoding.with_cells(options.na_values, options.keep_default_na, self.decimal, self.detected)

    def find(self, name: Any) -> str | None:
        """Return the column of a name, of the only name that differs in case or spaces, or at a position."""
        if self.table.columns.is_unique and str(name) in self.table.columns:
            return str(name)
        names = [*self.table.columns, *self.unread]
        alike = [each for each in names if each == str(name)] or [
            each for each in names if folded(each) == folded(name)
        ]
        if len(alike) == 1:
            return str(alike[0])
        return str(names[name]) if isinstance(name, int) and -len(names) <= name < len(names) else None

    def find_all(self, names: Collection[str]) -> list[str | None]:
        """Return the column of each name, in linear time also where their spelling differs."""
        own = self.table.columns.tolist()
        return [own[i] if i >= 0 else None for i in places(names, own)]

    def shares_columns(self, trained: Encoding) -> bool:
        """Return whether it has a column of a trained model."""
        return trained.columns is not None and any(self.find_all(trained.columns.tolist()))

    def column(self, name: Any, setting: str, file: str) -> str:
        """Return the same; raise DataError if there is none, or it is malformed or neither numbers nor text."""
        if (found := self.find(name)) is None:
            unnamed = "; it has no header, so give a position from 0" * (self.detected.get("header") is False)
            columns = list_columns(self.table.columns.tolist())
            raise DataError(f"dataset.{setting}={name}: no such column in {file}, it has {columns}{unnamed}")
        if found in self.unread:
            told = f"dataset.{setting}={name} ({self.unread[found]})"
            raise DataError(f"{told}: neither numbers nor text in {file}; convert it")
        self.require_sound([found])
        return found

    def require_sound(self, columns: Iterable[str | None]) -> None:
        """Raise DataError if one of some columns is malformed."""
        for column in columns:
            if column is not None and column in self.faults:
                raise DataError(self.faults[column])

    def described(self) -> str:
        """Return in words how its file is written."""
        how = self.detected
        words = [
            f"{how['files']} files" if how["files"] > 1 else "",
            "" if how["format"] == "text" else how["format"],
            how.get("encoding", ""),
        ]
        if "sep" in how:
            words += [f"separated by {how['sep']!r}", "decimal commas" * (how["decimal"] == ",")]
            words += [
                "no quoting" if how.get("quoting") is False else "",
                "no header" * (not how["header"]),
                f"after {how['skip_rows']} other lines" * bool(how["skip_rows"]),
                f"{self.subheaders} more header row(s) skipped" * bool(self.subheaders),
            ]
        return ", ".join(filter(None, words))


def list_columns(names: Sequence[str]) -> str:
    """Return the names of the first and the last columns, since a label is usually at one end of a table."""
    omitted = len(names) - FIRST_NAMED - LAST_NAMED
    if omitted > 1:
        names = [*names[:FIRST_NAMED], f"... {omitted} more ...", *names[-LAST_NAMED:]]
    return ", ".join(names)


def read(files: Sequence[InputFile], options: TableOptions) -> dict[InputFile, Frame]:
    """Read some tables whole. A column that is text in one file is text in all.

    Raises:
        DataError: one is missing, damaged or empty, or is written otherwise than the options say.
    """
    first, *later = files
    shards = {first: [*_shards(first, options)]}
    own_options = {first: options}
    for file in later:
        own_options[file] = join_frames(shards[first]).pass_on(options)
        shards[file] = [*_shards(file, own_options[file])]
    texts = {folded(name) for frames in shards.values() for frame in frames for name in frame.texts}
    for file in files if options.clean else ():
        parsed = [frame.table.columns.difference(frame.texts) for frame in shards[file] if "sep" in frame.detected]
        if any(texts.intersection(map(folded, names)) for names in parsed):
            shards[file] = [*_shards(file, own_options[file], texts)]
    return {file: _finished(join_frames(shards[file]), file, options) for file in files}


def read_file(path: Path, names: Collection[str]) -> Frame:
    """Read one table that is no data set, with columns of these names; raises one of `untrusted.BROKEN`.

    Only empty cells are missing values, so that the caller can judge words such as `#N/A`.
    """
    return join_frames([*_frames(path, TableOptions(features=[*names], keep_default_na=False), (), 0)])


def list_lines(path: Path, names: Collection[str]) -> Iterator[int]:
    """Yield the line of each row that `read_file` gives; none unless the file is delimited text."""
    if formats.format_of(path) == "text":
        dialect = detect(path, TableOptions(features=[*names]))
        with text.opened(path, dialect.encoding) as file:
            lines = islice(enumerate(file, 1), dialect.first, None)
            yield from (number for number, line in lines if line.strip() or dialect.sep in line.strip(" "))


def head(file: InputFile, options: TableOptions) -> Frame:
    """Read the first rows of a table; raises as `read`."""
    with closing(pieces(file, options)) as found:
        for frame in found:
            return frame
    raise DataError(f"{file.setting}: holds no samples")


def pieces(file: InputFile, options: TableOptions, first: Frame | None = None) -> Any:
    """Yield a table in pieces that fit into memory; raises as `read`.

    Columns of text in the `first` piece, where that is known, are text in all others.
    """
    for frame in _shards(file, options, {*map(folded, first.texts if first else ())}, PIECE):
        if len(frame.table):
            yield _finished(frame, file, options)


def _shards(file: InputFile, options: TableOptions, texts: Collection[str] = (), room: int = 0) -> Iterator[Frame]:
    """Yield the table of each file, or its pieces of `room` bytes, all with the columns of the first."""
    with file.reading():
        paths, first = formats.sources(file.path), None
        for shard, path in enumerate(paths):
            if first and options.precedent is first.precedent:
                options = first.pass_on(options)
            encoding = file.choose_encoding(options.encoding, shard)
            for frame in _frames(path, options._replace(encoding=encoding), texts, room):
                frame = _note_inheritance(frame._replace(precedent=options.precedent), path, options)
                frame = _respell_numbers(frame, first.decimal) if first and path != paths[0] else frame
                first = first or frame
                frame = _like(first, frame, path)
                faults = {column: file.describe_damage(cause) for column, cause in frame.faults.items()}
                yield frame._replace(detected=first.detected | {"files": len(paths)}, faults=faults)


def _frames(path: Path, options: TableOptions, texts: Collection[str], room: int) -> Iterator[Frame]:
    def rows(columns: int) -> int | None:
        return max(1, room // (ROOM * max(1, columns))) if room else None

    stated = options.encoding != "auto" and formats.format_of(path) == "binary"
    form = "text" if stated else formats.require(path, "text", *formats.TABLES)
    if form == "text":
        dialect = detect(path, options)
        inherited = options.precedent.texts if options.precedent and options.clean else ()
        wanted = {*texts, *inherited}
        own = [name for name in dialect.names if folded(name) in wanted]
        literal = _list_literal_columns(dialect, options)
        codes = [name for name in _list_code_columns(dialect, options) if name not in literal]
        for table in delimited.tables(path, dialect, options, [*own, *codes], rows(len(dialect.names)), literal):
            for name in codes:  # pandas writes 7 as 7.0 in a file with gaps
                table[name] = table[name].str.replace(r"^(-?\d+)\.0$", r"\1", regex=True)
            inherited_settings = {path.name: " and ".join(dialect.inherited)} if dialect.inherited else {}
            yield _of_csv(table, dialect)._replace(inherited=inherited_settings, categorical=dialect.categories)
    elif form == "jsonl":
        records = jsonl.records(path, options.encoding, kept=not room)
        encoding = text.encoding(path, options.encoding)
        while some := [*islice(records, rows(SAMPLED // 10))]:
            frame = _of_records(some)
            yield frame if encoding == "utf-8" else frame._replace(detected=frame.detected | {"encoding": encoding})
    else:
        file = opened(path, form)
        names = [field.name for field in file.schema if kind(field)]
        size = rows(len(names))
        for found in file.pieces(names, size) if size and isinstance(file, Parquet) else [file.table(names)]:
            frame = _of_columns(found, file.schema, form)
            for name in file.class_labels.intersection(frame.table.columns):
                frame.table[name] = frame.table[name].mask(frame.table[name] == NO_CLASS)
            yield frame._replace(categorical=file.categorical)


def _list_literal_columns(dialect: Dialect, options: TableOptions) -> list[str]:
    """Return the columns of delimited text for which `Frame.is_literal` will hold."""
    inherited = options.precedent.literal if options.precedent else {}
    declared = [name for name in dialect.names if name in dialect.categories or folded(name) in inherited]
    return declared if options.is_literal else []


def _list_code_columns(dialect: Dialect, options: TableOptions) -> list[str]:
    """Return the columns of `dataset.categorical`, which are read as text: as numbers, 1.1 and 1.10 are one."""
    named = [dialect.names[i : i + 1] if isinstance(i, int) else [] for i in options.categorical or ()]
    wanted = {*map(folded, chain(options.categorical or (), *named))}
    return [name for name in dialect.names if name and folded(name) in wanted]


def _note_inheritance(frame: Frame, path: Path, options: TableOptions) -> Frame:
    """Return a table of a format without a dialect, noting if the inherited decimal sign changes its numbers."""
    if "sep" in frame.detected or not frame.precedent or not frame.precedent.decimal or options.decimal != "auto":
        return frame
    names = [name for name in frame.texts if folded(name) in frame.precedent.numbers]
    cells = chain.from_iterable(map(frame.sample_texts, names))
    changes = describe_inherited_decimal(cells, frame.decimal, frame._replace(precedent=None).decimal)
    return frame._replace(inherited=dict.fromkeys([path.name], changes[0])) if changes else frame


def _respell_numbers(frame: Frame, decimal: str) -> Frame:
    """Return a later shard whose numbers, where they are kept as text, have the first shard's decimal sign."""
    if not frame.precedent or (own := frame.decimal) == decimal:
        return frame

    def respell(cell: object) -> object:
        return cell.translate(SWAPPED) if isinstance(cell, str) and number(tidy(cell), own) is not None else cell

    names = [name for name in frame.texts if folded(name) in frame.precedent.numbers]
    table = frame.table.copy()
    table[names] = table[names].map(respell)
    return frame._replace(table=table)


def _like(first: Frame, frame: Frame, path: Path) -> Frame:
    """Return a shard with the columns of the first; a record may lack some, and other shards may not."""
    if frame.table.columns.equals(first.table.columns):
        return frame
    names = first.table.columns.tolist()
    table = frame.table.rename(columns=dict(zip(frame.find_all(names), names, strict=True)))
    lacking = [] if frame.detected["format"] == "jsonl" else [name for name in names if name not in table]
    faults = {first.find(name) or name: cause for name, cause in frame.faults.items()}
    faults |= {name: f"{path.name} lacks the column {name} of the first file" for name in reversed(lacking)}
    return frame._replace(table=table.reindex(columns=names), faults=faults)


def join_frames(shards: Sequence[Frame]) -> Frame:
    """Return the rows of some shards or pieces as one table."""
    import pandas as pd

    if len(shards) < 2:
        return shards[0] if shards else Frame(pd.DataFrame(), {}, {}, {})
    tables = [each.table for each in shards if len(each.table)] or [shards[0].table]
    faults = {column: error for shard in reversed(shards) for column, error in shard.faults.items()}
    inherited = ChainMap(*(dict(shard.inherited) for shard in reversed(shards)))
    return shards[0]._replace(table=pd.concat(tables, ignore_index=True), faults=faults, inherited=dict(inherited))


def _finished(frame: Frame, file: InputFile, options: TableOptions) -> Frame:
    """Return a table without empty rows and repeated headers, and with its index apart."""
    table = frame.table
    if options.clean:
        names = table.columns.to_numpy(object)
        repeated = len(frame.texts) == table.shape[1] > 0 and (table.to_numpy(object) == names).all(axis=1)
        table = table[~(table.isna().all(axis=1) | repeated)].reset_index(drop=True) if table.shape[1] else table
    if not len(table):
        raise DataError(f"{file.setting}: holds no samples")
    return _set_index_apart(frame._replace(table=table), file, options)


def _of_csv(table: "pd.DataFrame", dialect: Dialect) -> Frame:
    unnamed = [name for name in table.columns if UNNAMED.fullmatch(name)]
    unnamed += [name for name in table.columns[-1:] if not dialect.header and table[name].isna().all()]
    apart = {name: EMPTY if table[name].isna().all() else NAMELESS for name in unnamed}
    repeated = [name for name, count in Counter(dialect.names).items() if name and count > 1]
    remedy = "rename one, or set dataset.header=false"
    faults = {name: f"the first line names {name!r} twice; {remedy}" for name in repeated}
    return Frame(table, apart, {}, {"format": "text", **dialect.settings}, dialect.skipped, faults, dialect.subheaders)


def _of_records(records: list[dict[str, Any]]) -> Frame:
    import pandas as pd

    try:
        table = pd.DataFrame(records)
    except OverflowError, UnicodeEncodeError:
        table = pd.DataFrame([{name: _make_storable(value) for name, value in record.items()} for record in records])
    objects = [name for name in table.columns if table[name].dtype == object]
    nested = [name for name in objects if any(isinstance(value, list | dict) for value in table[name])]
    return Frame(table.drop(columns=nested), {}, dict.fromkeys(nested, "nested JSON"), {"format": "jsonl"})


def _make_storable(value: Any) -> Any:
    """Return a JSON value as pandas can hold it: text without half characters, and a huge integer as text."""
    is_huge = isinstance(value, int) and abs(value) >= 2**64
    return str(value).encode(errors="replace").decode() if is_huge or isinstance(value, str) else value


def _of_columns(found: "pa.Table", schema: "pa.Schema", form: str) -> Frame:
    """Take columns of numbers and of text."""
    import pyarrow as pa

    kinds = {field.name: kind(field) for field in schema}
    for i, name in enumerate(found.column_names):
        column, what = found.column(i), kinds[name]
        if what == "decimal":
            found = found.set_column(i, name, column.cast(pa.float64()))
        elif what == "flag" and column.null_count:  # pandas would make it objects
            found = found.set_column(i, name, column.cast(pa.int8()))
        elif what == "encoded number":
            found = found.set_column(i, name, column.cast(column.type.value_type))
    table = found.to_pandas(use_threads=False, ignore_metadata=True)
    levels = (schema.pandas_metadata or {}).get("index_columns", ())
    apart = dict.fromkeys([level for level in levels if isinstance(level, str)], "the table's index")
    apart |= dict.fromkeys([name for name in table if UNNAMED.fullmatch(name)], NAMELESS)
    unread = {field.name: str(field.type) for field in schema if not kinds[field.name]}
    return Frame(table, apart, unread, {"format": form})


def _set_index_apart(frame: Frame, file: InputFile, options: TableOptions) -> Frame:
    """Apply `dataset.index_col`: null (judge by the name), false, or a column."""
    index = options.index_col
    apart = {name: why for name, why in frame.apart.items() if index is not False or why == EMPTY}
    if index is not None and index is not False and (file.is_training or frame.find(index)):
        apart[frame.column(index, "index_col", file.path)] = "dataset.index_col"
    faults = {
        name: f"{file.path}: column {i + 1} has values, but the first line has no name for it; name it, "
        "or set dataset.index_col=false to take it as a feature"
        for i, name in enumerate(frame.table.columns)
        if i and apart.get(name) == NAMELESS and "sep" in frame.detected
    }
    return frame._replace(apart=apart, faults={**frame.faults, **faults})
