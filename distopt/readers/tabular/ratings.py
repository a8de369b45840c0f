"""The user's own ratings: a table with a user, an item and a number in each row."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from distopt.datasets.cells import distinct, no_number, numbers
from distopt.datasets.dataset import Dataset, finite, length, take
from distopt.datasets.held_out import Holdout, Split
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.settings import rating_columns
from distopt.datasets.spec import InputFile
from distopt.datasets.transforms.targets import scale_targets
from distopt.errors import DataError
from distopt.readers.tabular import frames
from distopt.readers.tabular.ambiguities import require_clear_start
from distopt.readers.tabular.doubts import describe_inheritance
from distopt.readers.tabular.frames import Frame
from distopt.readers.tabular.options import TableOptions, TableSpec, inherit_reading
from distopt.system.files.untrusted import need, reason

if TYPE_CHECKING:
    import pandas as pd

LONGEST = 100  # characters up to which all identifiers get the memory of the longest one
USUAL = {  # names of the columns, in their usual order; each may end in `id`
    "user": ("user", "uid", "customer", "reviewer"),
    "item": ("item", "movie", "product", "book", "isbn", "asin", "song", "anime"),
    "rating": ("rating", "ratings", "bookrating", "score", "stars", "overall"),
}
Options = TableOptions
SIDES = ("user", "item")


def read(spec: TableSpec, pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Read ratings; users and items become 0, 1, … in the order in which they come.

    The mean of the training part is subtracted, which leaves errors as they are. With `kind=ranking` a sample is a user
    with the items that the user has, however they are rated. Without a validation file a share of each user's ratings
    is held out at random, never all of them. Shards may differ by user.

    Raises:
        DataError: a file is missing, damaged or empty or lacks a column, a value is missing or no number, all ratings
            are the same, or a user has all items, of which none is left to rank below others.
    """
    import pandas as pd

    spec = inherit_reading(spec, pretrained.source.precedent)
    options = spec.options._replace(keep_default_na=False, na_values=[""], index_col=False)  # NA is a name
    tables = frames.read(spec.files, options)
    for file, frame in tables.items():
        require_clear_start(frame, file, spec)
    table = _join_ratings(tables, spec, notes)
    user, users = pd.factorize(table["user"])
    item, items = pd.factorize(table["item"])
    ratings = [table["rating"].to_numpy(np.float64)] if "rating" in table else []
    samples = user.astype(np.int32), item.astype(np.int32), *ratings
    parts = [take(samples, np.flatnonzero(table["part"] == part)) for part in range(len(tables))]
    if not length(parts[-1]):
        raise DataError(f"{spec.files[-1].setting}: has only pairs of dataset.file")
    fraction = f"dataset.validation_fraction={spec.validation_fraction:g}"

    def assemble(split: Split) -> Dataset:
        for side, trained, validated in zip(SIDES, split.train, split.validation, strict=False):
            if unseen := len(np.setdiff1d(validated, trained)):
                notes.warn(f"dataset.{side}: {unseen:,} have ratings to validate on alone, and no factors to learn")
        data = Dataset(spec.name, split.train, split.validation, (len(users), len(items)), 1, "ratings")
        data, summary = _group_by_user(data, users, spec) if spec.kind == "ranking" else _center_ratings(data, spec)
        sizes = f"{len(table):,} ratings of {len(items):,} items by {len(users):,} users"
        notes.describe(f"{spec.file.path}: {sizes} ({tables[spec.file].described()}), {summary}")
        sizes = f"{length(split.train):,} ratings to train on, {length(split.validation):,} to validate on"
        origin = f"each user by {fraction}, the same for every seed" if split.rows else "dataset.validation_file"
        notes.describe(f"{sizes}, of {origin}")

        validation_keys = np.where(np.isin(data.validation[0], data.train[0]), data.validation[0], -1).astype(np.int32)
        data = data._replace(keys=data.train[0], validation_keys=validation_keys, key_names=identifiers(users))
        columns = [column_of(tables[spec.file], options, side) for side in SIDES]
        data = data._replace(encoding=tables[spec.file].record_reading(data.encoding, spec.options))
        return data.encoded(users=data.key_names, items=identifiers(items), columns=columns)

    shortage = f"holds out no rating, as users of {spec.file.path} have {len(table) / len(users):.1f} on average"
    return RawSamples(parts, assemble, Holdout(strata=user, error=f"{fraction}: {shortage}"))


def _join_ratings(given: Mapping[InputFile, Frame], spec: TableSpec, notes: Notes) -> "pd.DataFrame":
    """Return the ratings of all files, with the number of their file in the column `part`."""
    import pandas as pd

    tables = []
    for part, (file, frame) in enumerate(given.items()):
        tables.append(_select_columns(frame, file.path, spec).assign(part=part))
        notes.detected[file.key] = frame.detected
        notes.warn(*describe_inheritance(frame.inherited), about=f"dataset.{file.key}")
    for side in SIDES:
        tables = [table.assign(**{side: _whole(table[side])}) for table in tables]
        if len({table[side].dtype.kind for table in tables}) > 1:  # such as text and whole numbers
            tables = [table.astype({side: str}) for table in tables]
    table = pd.concat(tables, ignore_index=True)
    if incomplete := sum(len(frame.table) for frame in given.values()) - len(table):
        notes.warn(f"dataset.file: {incomplete:,} rows lack a user, an item or a rating, and are left out")
    is_repeated = table.duplicated(list(SIDES))
    if is_repeated.any():
        notes.warn(f"dataset.file: {is_repeated.sum():,} ratings are of a pair of user and item that has one already")
    return table[~is_repeated] if spec.kind == "ranking" else table  # a pair is ranked once, preferably in training


def _center_ratings(data: Dataset, spec: TableSpec) -> tuple[Dataset, str]:
    """Return data without the mean of the training ratings, and their description."""
    mean = data.train[2].mean()
    if not np.ptp(data.train[2]):
        raise DataError(f"dataset.rating={spec.options.rating}: all ratings are {mean:g}")
    ratings = np.concatenate([data.train[2], data.validation[2]])
    summary = f"from {ratings.min():g} to {ratings.max():g}; the mean {mean:.4g} is subtracted"
    return scale_targets(data, mean, 1.0), summary


def identifiers(values: Iterable[Any]) -> np.ndarray:
    """Return users or items as text; 7 and 7.0 are the same one. Long texts make objects, which no run stores."""
    texts = [str(int(value) if isinstance(value, float) and value.is_integer() else value) for value in values]
    return np.array(texts, str if max(map(len, texts), default=0) <= LONGEST else object)


def _group_by_user(data: Dataset, users: "pd.Index", spec: TableSpec) -> tuple[Dataset, str]:
    """Return data with a row for each user (the user, items to rank high, items to leave out), and their description.

    The training part leaves none out, the validation part those of the training part.
    """
    train, validation, shape, file = data.train, data.validation, data.shape, spec.file.path
    counts = [np.bincount(pairs[0], minlength=shape[0]) for pairs in (train, validation)]
    if len(complete := np.flatnonzero(counts[0] + counts[1] == shape[1])):
        raise DataError(
            f"dataset.user={spec.options.user}: {users[int(complete[0])]} has all {shape[1]:,} items of {file}, and "
            "none is left to rank below them; leave this user out"
        )
    longest = [int(count.max()) for count in counts]
    try:
        room = np.dtype(np.int32).itemsize * shape[0] * sum(longest)
        need(3 * room, f"{file}, a row for each user,")  # twice more where parts and what is left out are made of them
    except MemoryError as error:
        raise DataError(f"dataset.file={file}: cannot be ranked ({reason(error)})") from error
    lists = [np.full((shape[0], most), shape[1], np.int32) for most in longest]
    for padded, count, (user, item) in zip(lists, counts, (train, validation), strict=True):
        padded[np.arange(padded.shape[1]) < count[:, None]] = item[np.argsort(user, kind="stable")]
    learnt, held = lists
    some, others = (np.flatnonzero(count).astype(np.int32) for count in counts)
    train = some, learnt[some], np.empty((len(some), 0), np.int32)
    validation = others, held[others], learnt[others]
    return data._replace(train=train, validation=validation, kind="ranking"), "a sample is a user"


def recognized(frame: Frame) -> bool:
    """Return whether a table has the names of ratings, or is MovieLens's without a header: ids, a rating, a time."""
    if frame.detected.get("header") is not False:
        return all(_usual(frame, name) for name in USUAL)
    table = frame.table
    return table.shape[1] == 4 and not frame.texts and table["2"].nunique() <= 10 and bool(table["3"].min() > 1e8)


def column_of(frame: Frame, options: TableOptions, name: str) -> str | None:
    """Return the column of the `user`, the `item` or the `rating`."""
    given = name if getattr(options, name) is None else getattr(options, name)
    if isinstance(given, int) and given < frame.table.shape[1]:
        return str(frame.table.columns[given])  # a position, also where a column has a number for its name
    return frame.find(given) or (_usual(frame, name) if given == name else None)


def _usual(frame: Frame, name: str) -> str | None:
    """Return the column that has one of the usual names, or without a header the usual place."""
    if frame.detected.get("header") is False:
        return frame.find([*USUAL].index(name))
    plain = {"".join(filter(str.isalnum, each.casefold())): each for each in frame.table.columns}
    return next((plain[word + end] for word in USUAL[name] for end in ("", "id") if word + end in plain), None)


def _select_columns(frame: Frame, file: str, spec: TableSpec) -> "pd.DataFrame":
    """Return the columns `user`, `item` and perhaps `rating` of a file; with `clean`, of the rows that have all."""
    import pandas as pd

    clean, found = spec.options.clean, {}
    for name in rating_columns(spec.kind):
        given = getattr(spec.options, name)
        column = frame.table[frame.column(column_of(frame, spec.options, name) or given, name, file)]
        if name == "rating":
            values, words = numbers(column, frame.decimal)
            if words.any():
                raise DataError(f"dataset.rating={given}: is text such as {no_number(column[words])!r} in {file}")
            column = pd.Series(values)
        elif clean and column.name in frame.texts:
            places, texts = distinct(column)
            column = pd.Series(np.array([text or None for text in texts], object)[places])
        if (missing := int(column.isna().sum())) and (not clean or missing == len(column)):
            raise DataError(f"dataset.{name}={given}: missing in {missing} rows of {file}; remove them")
        found[name] = column
    table = pd.DataFrame(found).dropna(ignore_index=True)
    if "rating" in table:
        finite(table["rating"].to_numpy(), file, "a rating")
    return table


def _whole(ids: "pd.Series") -> "pd.Series":
    """Return numbers that are written like 7.0 as 7, so that they are the same in all files."""
    return ids.astype(np.int64) if ids.dtype.kind == "f" and (ids == ids.round()).all() else ids
