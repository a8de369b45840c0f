"""A table with one sample per row: columns of features, and labels."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from distopt.datasets.cells import CATEGORIES
from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import Source
from distopt.datasets.held_out import Split
from distopt.datasets.mapped import select_columns
from distopt.datasets.notes import Notes, abridge
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import InputFile
from distopt.datasets.transforms.scaling import SinglePrecision, Standardizer
from distopt.errors import DataError, listed
from distopt.readers.labelled import label_samples
from distopt.readers.labels import RawLabels
from distopt.readers.tabular import ambiguities, conversion, doubts, leaks, table_labels
from distopt.readers.tabular.conversion import Columns
from distopt.readers.tabular.frames import Frame, pieces
from distopt.readers.tabular.options import TableSpec
from distopt.readers.tabular.roles import Roles, roles_of
from distopt.readers.tabular.spellings import count_spellings, describe_merging, group_spellings
from distopt.readers.tabular.summaries import remove_summaries
from distopt.readers.transforms.column_scaling import ColumnStandardizer
from distopt.readers.transforms.columns import ColumnEncoder
from distopt.readers.transforms.parsing import CellParser, Cells
from distopt.readers.transforms.preloading import Preloader


def read(frames: Mapping[InputFile, Frame], spec: TableSpec, source: Source, notes: Notes) -> RawSamples:
    """Return the raw samples of some tables; of one that stays on disk, the frame is its first piece."""
    options, training = spec.options, frames[spec.file]
    for file, frame in frames.items():
        ambiguities.require_clear_start(frame, file, spec)
    if not training.shares_columns(source.encoding):
        source = Source()
    elif options.standardize != bool(Standardizer.restore(source.encoding)):
        raise source.refusal(f"was trained with dataset.standardize={str(not options.standardize).lower()}", "set that")
    removed: dict[InputFile, list[str]] = {file: [] for file in frames}
    frames = {file: _remove_summaries(frame, file, spec, removed[file]) for file, frame in frames.items()}
    training = frames[spec.file]
    roles = roles_of(training, spec, source)
    is_trained = ColumnEncoder.restore(source.encoding) is not None
    is_chosen = is_trained or options.features is not None
    known_features = training.find_all([*roles.features] if is_chosen else roles.named)
    ambiguities.require_clear_label(training, roles.labels[0], spec, {*filter(None, known_features)})
    if not is_trained:
        ambiguities.require_plain_numbers(training, roles, spec)

    tables, levels, strays = [], [], set[str]()
    for file, frame in frames.items():
        parser = _make_parser(frame, roles, spec, source)
        parser.findings["summaries"] = removed[file]
        table = _parse_table(file, frames, parser, roles, spec)
        if file.is_training and not is_chosen:
            table, roles = _remove_leaks(table, roles, spec)
        tables.append(table)
        levels.append(parser.findings["levels"])
        strays.update(parser.known_strays, parser.findings["words"])
        notes.detected[file.key] = frame.detected
        notes.describe(f"{file.path}: {len(table.y):,} rows ({frame.described()})")
        if summaries := parser.findings["summaries"]:
            notes.describe(f"{file.path}: left out as a summary of the other rows: {listed(summaries)}")
        table_labels.warn_of_unlabelled(parser.findings["unlabelled"], roles.labels, file, spec, notes)
        notes.warn(*abridge(parser.describe_strays(roles.features)), about=f"dataset.{file.key}")
        notes.warn(*doubts.describe_inheritance(parser.findings["inherited"]), about=f"dataset.{file.key}")
        notes.warn(*doubts.of_values(table, roles, spec), about=f"dataset.{file.key}")
    if not is_trained:
        _describe_spellings(training, roles, spec, notes)
    notes.warn(*doubts.describe_numeric_codes(training, roles, spec), about="dataset.file")
    notes.warn(*abridge(leaks.found(tables[0], roles, spec)), about="dataset.file")
    notes.warn(*doubts.of_label(training, roles.labels[0], options))

    x, y, keys = zip(*tables, strict=True)
    label = roles.labels[0] if len(roles.labels) == 1 else f"[{','.join(roles.labels)}]"
    labels = RawLabels(y, spec.file.path, f"dataset.label={label}", roles.labels)
    if options.clean:
        labels = table_labels.settle_classes(labels, frames, spec, notes)
    raw = label_samples(x, labels, spec, notes, keys=keys)
    confirmed = {*roles.named, *_list_declared_alike([*frames.values()])}

    def assemble(split: Split) -> Dataset:
        data = raw.assemble(split)
        train = Cells(data.train[0], list(roles.features), levels[0], roles.left_out, confirmed)
        validation = replace(train, values=data.validation[0], levels=levels[-1])  # each file has its own codes
        data = data._replace(encoding=training.record_reading(data.encoding, options))
        if options.clean:
            data = data.encoded(strays=np.array(sorted(strays), str))
        return data._replace(train=(train, data.train[1]), validation=(validation, data.validation[1]))

    scaling = ColumnStandardizer if options.standardize else SinglePrecision
    return raw._replace(assemble=assemble, transforms=[ColumnEncoder, scaling, Preloader])


def _remove_summaries(frame: Frame, file: InputFile, spec: TableSpec, removed: list[str]) -> Frame:
    """Return a table without its summaries. One that stays on disk loses them when it is converted."""
    return frame if file.on_disk else next(remove_summaries(iter([frame]), spec.options, removed))


def _make_parser(frame: Frame, roles: Roles, spec: TableSpec, source: Source) -> CellParser:
    gaps = dict.fromkeys(roles.features, spec.options.list_gaps())
    encoded = [name for name, kind in roles.features.items() if kind == CATEGORIES]
    for name, own in zip(encoded, frame.find_all(encoded), strict=True):
        gaps[name] = frame.list_gaps(own or name, spec.options)
    return CellParser(roles.features, gaps, roles.cased, source.encoding)


def _remove_leaks(table: Columns, roles: Roles, spec: TableSpec) -> tuple[Columns, Roles]:
    """Return a training table and its roles without row numbers and copies of the label."""
    if not (left_out := leaks.list_left_out(table, roles, spec)):
        return table, roles
    kept = [j for j, name in enumerate(roles.features) if name not in left_out]
    features = {name: kind for name, kind in roles.features.items() if name not in left_out}
    roles = roles._replace(features=features, left_out=left_out | roles.left_out)
    return table._replace(x=select_columns(table.x, kept)), roles


def _describe_spellings(frame: Frame, roles: Roles, spec: TableSpec, notes: Notes) -> None:
    """List the spellings that become one category."""
    lines = []
    for name in [name for name, kind in roles.features.items() if kind == CATEGORIES and name not in roles.cased]:
        if groups := group_spellings(count_spellings(frame.table[name], spec.options.list_gaps())):
            apart = spec.advise("categorical", [*(spec.options.categorical or ()), name])
            lines.append(f"column {name} takes {describe_merging(groups)}; to keep them apart, set {apart}")
    for line in abridge(lines):
        notes.describe(f"{spec.file.path}: {line}")


def _list_declared_alike(frames: Sequence[Frame]) -> list[str]:
    """Return the nominal attributes for which a training and a validation file of ARFF declare the same values."""
    first, last = frames[0].categorical, frames[-1].categorical
    if len(frames) == 1 or not (isinstance(first, Mapping) and isinstance(last, Mapping)):
        return []
    return [name for name, values in first.items() if values and last.get(name) == values]


def _parse_table(
    file: InputFile, frames: Mapping[InputFile, Frame], parser: CellParser, roles: Roles, spec: TableSpec
) -> Columns:
    """Return the raw values, labels and keys of the labelled rows. The parser's findings count the other rows."""
    decimal = frames[file].decimal
    spec = spec.with_options(precedent=frames[file].precedent)
    parser.findings["unlabelled"] = 0
    parser.findings["inherited"] = {}

    def parse_piece(piece: Frame) -> Columns:
        piece, unlabelled = table_labels.drop_unlabelled(piece, roles.labels, file, spec)
        parser.findings["unlabelled"] += unlabelled
        parser.findings["inherited"] |= piece.inherited
        names = zip(roles.features, piece.find_all(roles.features), strict=True)
        columns = [piece.table[found or piece.column(name, "features", file.path)] for name, found in names]
        piece.require_sound(str(column.name) for column in columns)
        x = parser.parse(columns, decimal, file.path)
        for name, values in zip(roles.features, x.T, strict=True):
            _check_column(values, f"{file.path}: column {name}", spec)
        y = table_labels.labels_of(piece, frames[spec.file], roles.labels, file, spec)
        return Columns(x, y, table_labels.keys_of(piece, roles.key, file, spec.options))

    if file.on_disk:
        rows = remove_summaries(pieces(file, spec.options, frames[file]), spec.options, parser.findings["summaries"])
        parts = map(parse_piece, rows)
        table = conversion.convert(file, spec, roles, (part for part in parts if len(part.y)), parser.findings)
    else:
        table = parse_piece(frames[file])
    if not len(table.y):
        raise DataError(f"dataset.label={','.join(roles.labels)}: missing in all rows of {file.path}; choose another")
    return table


def _check_column(values: np.ndarray, where: str, spec: TableSpec) -> None:
    if (huge := np.abs(values) > np.finfo(np.float32).max).any():
        infinite = [*map(json.dumps, np.unique(values[np.isinf(values)]).tolist())]
        gaps = f"to impute it, set {spec.advise('na_values', [*(spec.options.na_values or ()), *infinite])}"
        remedy = gaps if infinite else "scale it, or leave the cell empty"
        raise DataError(f"{where} has {values[huge][0]:g}, which is beyond float32; {remedy}")
    if not spec.options.clean and np.isnan(values).any():
        raise DataError(f"{where} has missing values; set dataset.clean=true to impute them")
