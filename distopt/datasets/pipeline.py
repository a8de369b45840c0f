"""The path of all data: read, hold out, fit or inherit the preprocessing, apply it."""

from pkgutil import resolve_name
from typing import Any

from distopt.datasets.dataset import Dataset
from distopt.datasets.heads import match_head
from distopt.datasets.held_out import hold_out
from distopt.datasets.inherited import match_source
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec, import_reader
from distopt.datasets.transforms.base import Fitting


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
    if spec.files:
        resolve_name("distopt.readers.file_checks:warn_of_files")(spec, pretrained, notes)
    if pretrained.source.setting:
        data = match_source(data, pretrained.source, notes)
    data = data._replace(faults=tuple(notes.faults))
    return data._replace(told=tuple(notes.lines), warnings=tuple(notes.warnings), detected=notes.detected)
