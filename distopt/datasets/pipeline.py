"""The path of all data: read, hold out, fit or inherit the preprocessing, apply it."""

import filecmp
import os
from itertools import product
from pathlib import Path
from typing import Any

from distopt.datasets.dataset import Dataset
from distopt.datasets.heads import match_head
from distopt.datasets.held_out import hold_out
from distopt.datasets.inherited import match_source
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec, InputFile, import_reader
from distopt.datasets.tabular.formats import sources
from distopt.datasets.transforms.base import Fitting
from distopt.system.files import digest
from distopt.system.files.image_folders import is_image_folder


def load_dataset(spec: DataSpec[Any], pretrained: Pretrained) -> Dataset | None:
    """Return a data set, or None for `dataset=none`; raises DataError."""
    if (reader := import_reader(spec.name)) is None:
        return None
    spec = pretrained.adapt_spec(spec)
    if pretrained.source.precedent.classes is not None:  # the trained model is a classifier
        spec = spec._replace(is_kind_given=True)
    notes = Notes()

    raw: RawSamples = reader.read(spec, pretrained, notes)
    split = hold_out(raw.parts, raw.holdout, spec.validation_fraction)
    data = raw.assemble(split)
    if raw.has_both_splits:
        data = data._replace(own_split="test" if spec.takes_test else "validation")

    fitting = Fitting(spec, pretrained.source, notes, raw_features=data.train[0])
    for transform_type in raw.transforms:
        if transform := transform_type.fit(data, fitting):
            data = transform.apply_to(data)

    if pretrained.preprocessor and pretrained.source.encoding.classes is None:  # else a run has trained the head
        data = match_head(data, pretrained.preprocessor.labels, pretrained.preprocessor.model, notes)
    _warn_of_files(spec, pretrained, notes)
    if pretrained.source.setting:
        data = match_source(data, pretrained.source, notes)
    data = data._replace(faults=tuple(notes.faults))
    return data._replace(told=tuple(notes.lines), warnings=tuple(notes.warnings), detected=notes.detected)


def _warn_of_files(spec: DataSpec[Any], pretrained: Pretrained, notes: Notes) -> None:
    """Warn if the validation file is the training file or a copy of it, or if the reader is only a fallback."""
    if len(spec.files) > 1 and (relation := _compare_files(*spec.files)):
        notes.warn(f"{spec.files[1].setting}: {relation} dataset.file, so the model is validated on no new samples")
    if spec.guessed:
        model = "" if pretrained.tokenizer else " and a model such as model=gpt"
        if spec.name == "text":
            alternative = "choose a reader such as dataset=csv or dataset=svmlight"
        else:
            alternative = "save the samples as a table or with numpy.savez"
        notes.warn(
            f"{spec.file.setting}: matches no other format, so it is read as {spec.name} for a language model; "
            f"confirm that with dataset={spec.name}{model}, or {alternative}"
        )


def _compare_files(training: InputFile, validation: InputFile) -> str | None:
    """Return in words how two files are alike, if they share a shard or its content."""
    with validation.reading():
        for one, other in product(_list_shards(training), _list_shards(validation)):
            if os.path.samefile(one, other):
                return "is also"
            if one.is_dir() and other.is_dir() and digest.of_file(one) == digest.of_file(other):
                return "is a copy of"
            if one.stat().st_size and filecmp.cmp(one, other, shallow=False):
                return "is a copy of"
    return None


def _list_shards(file: InputFile) -> list[Path]:
    path = Path(file.path).expanduser()
    return [path] if is_image_folder(path) else sources(file.path)
