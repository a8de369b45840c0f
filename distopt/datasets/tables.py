"""The user's own tables, in any format that `frames` reads."""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import numpy as np

from distopt.compat import corrections
from distopt.datasets.dataset import Dataset
from distopt.datasets.inherited import FAR, SOURCE, source_in
from distopt.datasets.language import documents
from distopt.datasets.mapped import Rowed, Rows, extent, moments, scaled
from distopt.datasets.own import assemble
from distopt.datasets.reading import reading
from distopt.datasets.tabular import conversion, doubts, leaks, table_labels
from distopt.datasets.tabular.conversion import Columns
from distopt.datasets.tabular.features import Coder, Expanded, Fitted, find_indicators, fit, imputed, unseen
from distopt.datasets.tabular.frames import Frame, head, pieces, read
from distopt.datasets.tabular.roles import NUMBERS, Roles, documents_in, gaps_of, is_labelled, roles_of
from distopt.errors import DataError, listed
from distopt.system.files.untrusted import need

NAMED = 5  # columns that are told by name
UNSEEN = 0.05  # share of the rows that may have rare categories, which training lacks, without a warning


class _Taken(NamedTuple):
    """What is taken of a table."""

    values: Columns  # with raw features
    notes: Mapping[str, Any]  # of its `Coder`, and the number of rows without a label


def load(settings: Mapping[str, Any]) -> Dataset:
    """Load a table: one row per sample, features of shape (d,); or, without labels, its column of documents.

    With `standardize` each feature is shifted and scaled to mean 0 and standard deviation 1 over the training part; a
    constant feature becomes 0. Numbers have double precision until then. Indicators, such as one-hot features, stay 0
    and 1: divided by its standard deviation, a category of one row in 4,000 would be 63, and make SGD diverge.

    Raises:
        DataError: a file is missing, damaged or empty or lacks a column, or a column has a wrong type or value.
    """
    if settings.get("text") is not None:
        return documents.load(settings)
    settings = _with_gaps(settings)
    keys = [key for key in ("file", "validation_file") if settings.get(key)]
    small = [key for key in keys if not conversion.large(settings, key)]
    whole = dict(zip(small, read(settings, small), strict=True))
    frames = {key: whole.get(key) or head(settings, key) for key in keys}
    if not is_labelled(frames["file"], settings) and documents_in(frames["file"], settings):
        dataset = documents.load(settings)
        return dataset._replace(warnings=(*doubts.of_documents(frames["file"], settings), *dataset.warnings))
    trained = _trained(frames["file"], settings)
    settings = settings if trained else {**settings, SOURCE: None}
    roles = roles_of(frames["file"], settings, trained)
    guessed = doubts.of_label(frames["file"], roles.labels[0], settings)
    settings = {**settings, "label": roles.labels[0] if len(roles.labels) == 1 else roles.labels}
    taken = {key: _taken(frames, roles, settings, key, large=key not in small) for key in keys}
    values = [each.values for each in taken.values()]
    labels, warnings = [each.y for each in values], [*_doubts(frames, taken, roles, settings), *guessed]
    if settings.get("clean", True):
        labels, merged = table_labels.unified(labels, roles.labels[0])
        warnings += merged
    train, *other = zip((each.x for each in values), labels, strict=True)
    dataset = assemble(settings, train, (*other, None)[0], None, roles.labels, *(each.key for each in values))
    raw = dataset.train[0]
    dataset, fitted, filled = _encoded(dataset, roles, [each.notes["levels"] for each in taken.values()], settings)
    told = [
        f"{settings[key]}: {len(taken[key].values.y):,} rows ({frame.described()})" for key, frame in frames.items()
    ]
    told[0] += filled
    dataset = _standardized(dataset, raw, fitted, settings) if settings.get("standardize", True) else _single(dataset)
    if settings.get("clean", True):
        words = {*_strays(settings), *(word for each in taken.values() for word in each.notes["words"])}
        encoding = dataset.encoding.with_cells(settings, {"decimal": frames["file"].decimal})
        dataset = dataset._replace(encoding=encoding).encoded(strays=np.array(sorted(words), str))
    detected = {key: frame.detected for key, frame in frames.items()}
    return dataset._replace(told=(*told, *dataset.told), warnings=(*warnings, *dataset.warnings), detected=detected)


def _with_gaps(settings: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return settings in which the source says what is missing, where they have their defaults."""
    if not (its := source_in(settings).encoding.cells):
        return settings
    defaults = settings.get("keep_default_na", True) and its.get("keep_default_na", True)
    own = settings.get("na_values")
    return {**settings, "na_values": its.get("na_values") if own is None else own, "keep_default_na": defaults}


def _strays(settings: Mapping[str, Any]) -> list[str]:
    words = source_in(settings).encoding.strays
    return [] if words is None else [*map(str, words)]


def _trained(frame: Frame, settings: Mapping[str, Any]) -> dict[str, str] | None:
    """Return the types of the source's features, if a table has any of them; raises DataError."""
    source = source_in(settings)
    if (columns := source.encoding.columns) is None or not any(frame.find_all(columns.tolist())):
        return None
    if settings.get("standardize", True) != (was := source.encoding.std is not None):
        raise source.refusal(f"was trained with dataset.standardize={str(was).lower()}", "set that")
    fitted = Fitted.of(source.encoding)
    return fitted.types if fitted else dict.fromkeys(columns.tolist(), NUMBERS)


def _taken(frames: Mapping[str, Frame], roles: Roles, settings: Mapping[str, Any], key: str, *, large: bool) -> _Taken:
    """Take the features, labels and keys of a table; a large one, of which the frame is a piece, is converted."""
    frame, first, coder = frames[key], frames["file"], Coder(roles.features, gaps_of(settings), _strays(settings))
    file, decimal = settings[key], frame.decimal
    notes = coder.notes | {"unlabelled": 0}

    def values(piece: Frame) -> Columns:
        piece, absent = table_labels.labelled(piece, roles.labels, settings, key)
        notes["unlabelled"] += absent
        names = zip(roles.features, piece.find_all(roles.features), strict=True)
        columns = [piece.table[found or piece.column(name, "features", file)] for name, found in names]
        x = coder.raw(columns, decimal, file)
        for name, column in zip(roles.features, x.T, strict=True):
            _check(column, f"{file}: column {name}", imputed=settings.get("clean", True))
        y = table_labels.labels_of(piece, first, roles.labels, settings, key)
        return Columns(x, y, table_labels.keys_of(piece, roles.key, settings, key))

    def converted() -> Iterator[Columns]:
        for piece in pieces(settings, key, frame):
            if len((found := values(piece)).y):
                yield found

    found = conversion.convert(settings, key, roles, converted, notes) if large else values(frame)
    if not len(found.y):
        raise DataError(f"dataset.label={','.join(roles.labels)}: missing in all rows of {file}; choose another")
    return _Taken(found, notes)


def _check(values: np.ndarray, where: str, *, imputed: bool) -> None:
    """Refuse a column with a number beyond float32, or with a gap that is not imputed."""
    if (huge := np.abs(values) > np.finfo(np.float32).max).any():
        raise DataError(f"{where} has {values[huge][0]:g}, which is beyond float32; scale it, or leave the cell empty")
    if not imputed and np.isnan(values).any():
        raise DataError(f"{where} has missing values; set dataset.clean=true to impute them")


def _encoded(
    dataset: Dataset, roles: Roles, levels: list[Any], settings: Mapping[str, Any]
) -> tuple[Dataset, Fitted, str]:
    """Return a data set with features in place of raw values, how they were made, and in words which they are."""
    fitted, missing = fit(dataset.train[0], [*roles.features], levels[0])
    trained = Fitted.of(source_in(settings).encoding)
    fitted, parts, warnings = trained or fitted, [], [*dataset.warnings]
    keys = "file" if trained else None, "validation_file" if len(levels) > 1 else None  # those that were not fitted
    for (raw, y), own, key in zip((dataset.train, dataset.validation), (levels[0], levels[-1]), keys, strict=True):
        way = "spell them alike, or leave the column out with dataset.features" if not trained else "spell them alike"
        strange = unseen(raw, fitted, own, UNSEEN) if key else []
        warnings += doubts.first([f"dataset.{key}: {words}; {way}" for words in strange])
        x: Any = Expanded(raw, fitted, own)
        with reading(settings):
            need(3 * x.nbytes * isinstance(raw, np.ndarray), f"{x.shape[1]:,} features of {len(x):,} samples")
        parts.append((x[:] if isinstance(raw, np.ndarray) else x, y))
    least, most = extent(parts[0][0])
    names, counts = fitted.features, np.bincount(np.array(fitted.owners, int), minlength=len(missing))
    columns = [*zip(fitted.columns, counts, missing, strict=True)]
    said = {
        "one-hot encoded": [f"{name} ({count})" for name, count, _ in columns if count],
        "missing values imputed by the training mean": [
            f"{name} ({gaps:,})" for name, n, gaps in columns if gaps and not n
        ],
        "constant": [name for name, same in zip(names, least == most, strict=True) if same],
        "left out": [f"{name} ({why})" for name, why in roles.left_out.items()],
    }
    words = f", {len(names)} feature{'s' * (len(names) > 1)}: {listed(roles.features, NAMED)}"
    words += "".join(f"; {what}: {listed(each, NAMED)}" for what, each in said.items() if each)
    found = dataset._replace(train=parts[0], validation=parts[1], shape=(len(names),), warnings=tuple(warnings))
    found = found.encoded(**fitted.parts if trained or settings.get("clean", True) else {"columns": fitted.columns})
    return found._replace(relative=found.relative or bool(counts.any() or missing.any())), fitted, words


def _doubts(
    frames: Mapping[str, Frame], taken: Mapping[str, _Taken], roles: Roles, settings: Mapping[str, Any]
) -> list[str]:
    """Return what was lost in reading the tables, and what may make a feature worthless."""
    found = []
    for key, each in taken.items():
        found += table_labels.dropped(each.notes["unlabelled"], roles.labels, settings, key)
        lost = [*doubts.first(imputed(each.notes)), *doubts.of_rows(frames[key], roles.labels)]
        lost += doubts.of_header(frames[key], settings) + doubts.of_values(each.values, roles, settings)
        lost += doubts.describe_merged_categories(frames[key], roles, settings)
        found += [f"dataset.{key}: {words}" for words in lost]
    columns = doubts.of_types(frames["file"], roles, settings), leaks.found(taken["file"].values, roles, settings)
    return found + [f"dataset.file: {words}" for each in columns for words in doubts.first(each)]


def _single(dataset: Dataset) -> Dataset:
    train, validation = (
        (x.astype(np.float32) if isinstance(x, np.ndarray) else Rows(x, dtype=np.float32), y)
        for x, y in (dataset.train, dataset.validation)
    )
    return dataset._replace(train=train, validation=validation)


def _standardized(dataset: Dataset, raw: Rowed, fitted: Fitted, settings: Mapping[str, Any]) -> Dataset:
    mean, spread = moments(dataset.train[0])
    least, most = extent(dataset.train[0])
    if corrections.INDICATORS.is_in(settings["release"]):
        indicators = find_indicators(raw, fitted)
        mean[indicators] = 0
        spread[indicators] = 1
    constant = least == most  # rounding may leave a spread of 1e-15
    mean[constant], spread[constant] = least[constant], np.inf  # also where others are not: nothing was learnt of it
    source = source_in(settings)
    warnings = [*dataset.warnings]
    names = np.array(fitted.features)
    means = {"validation_file": moments(dataset.validation[0])[0]} if settings.get("validation_file") else {}
    if source.encoding.mean is not None and source.encoding.std is not None:
        means["file"], mean, spread = mean, source.encoding.mean, source.encoding.std
        if len(unused := names[np.isinf(spread) & ~constant]):
            cause = f"{listed(unused, NAMED)} did not vary in its data, and so stays 0"
            warnings.append(f"{source.setting}: {cause}; to learn from it, set refit_preprocessing=true")
    for key, own in means.items():
        if len(far := names[np.abs(own - mean) > FAR * spread]):
            cause = f"the mean of {listed(far, NAMED)} is over {FAR} standard deviations from that in training"
            warnings.append(f"dataset.{key}: {cause}; check the unit, dataset.decimal and dataset.na_values")
    train, validation = ((scaled(x, mean, spread), y) for x, y in (dataset.train, dataset.validation))
    dataset = dataset._replace(train=train, validation=validation, relative=True, warnings=tuple(warnings))
    return dataset.encoded(mean=mean, std=spread)
