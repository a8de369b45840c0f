"""The user's own map-style data sets: anything with a length and samples by number."""

import json
from collections.abc import Sequence

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.held_out import Split
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.errors import DataError, listed
from distopt.readers.labelled import label_samples
from distopt.readers.labels import RawLabels
from distopt.readers.objects import collated, scan, tokens, unchanged
from distopt.readers.objects.collation import find_containers
from distopt.readers.objects.on_demand import Probe, probe
from distopt.readers.objects.roles import UNCHANGED, Roles, roles
from distopt.readers.objects.source import ObjectOptions, ObjectSpec, Source, opened
from distopt.system.files import digest
from distopt.tasks.fields import Structure

UNREPEATABLE = (
    "two reads of a sample differ although all known generators were seeded, so the run cannot be repeated or "
    "replayed; draw from torch, np.random, random, or a generator in an attribute"
)
Options = ObjectOptions


def read(spec: ObjectSpec, pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Return the samples of what `factory(**arguments)` makes: a data set, or one each to train and to validate on.

    A sample is a tuple or mapping of arrays. With `kind=classes` or `numbers`, the labels of pairs `(x, y)` are
    renumbered or standardized, as those of files are. With `kind=tokens` a sample is an array of T + 1 tokens.

    Raises:
        DataError: the factory or a data set fails, or samples do not fit each other; the message names the first.
    """
    options, keeps_labels = spec.options, spec.kind in UNCHANGED
    if options.classes and not keeps_labels:
        cause = f"has no effect with dataset.kind={spec.kind}"
        raise DataError(f"dataset.classes={options.classes}: {cause}; set it to auto")
    sources = opened(spec, seeded=keeps_labels)
    return _read_sources(spec, sources, notes)._replace(has_both_splits=sources[0].factory.has_both_splits)


def _read_sources(spec: ObjectSpec, sources: list[Source], notes: Notes) -> RawSamples:
    options, keeps_labels = spec.options, spec.kind in UNCHANGED
    if any(source.collate_fn for source in sources):
        return collated.read(spec, sources, notes)
    if spec.kind == "tokens":
        return tokens.read(spec, sources, notes)

    (sample,) = sources[0].drawn([0])
    use = roles(spec, sample, sources[0].where)
    probes = _probes(sources, use)
    encodes_labels = bool(use.pair) and not keeps_labels
    has_random_label = use.label is not None and use.label.path in probes[0].varying
    fresh = options.augmentation == "fresh" and not (encodes_labels and has_random_label)
    is_like_file = encodes_labels and not (fresh and any(each.random for each in probes))
    if not keeps_labels and not is_like_file:  # workers call the factory too, and must get the same samples
        sources = opened(spec, seeded=True)
        probes = _probes(sources, use)
    parts = scan.parts(spec, sources, probes, use, fresh)
    collect = _collect_pairs if encodes_labels else unchanged.collect_fields
    raw = collect(spec, sources, parts, use, notes)

    def assemble(split: Split) -> Dataset:
        data = raw.assemble(split)
        if data.structure:
            containers = find_containers(sample, [field.path for field in data.structure.fields])
            data = data._replace(structure=data.structure._replace(containers=tuple(containers)))
        arrays = [*data.train, *data.validation]
        content = digest.of_arrays(arrays if is_like_file else [array for part in parts for array in part.hashed])
        on_demand = not all(isinstance(array, np.ndarray) for array in arrays)
        data = data._replace(content=content, on_demand=on_demand, augmented=fresh and probes[0].random)
        _describe_draws(data, sources, probes, notes)
        for source, probed in zip(sources, probes, strict=True):
            if not probed.repeatable:
                notes.warn(f"{source.where}: {UNREPEATABLE}")
            elif probed.random and not fresh and options.augmentation != "frozen":
                notes.warn(f"{source.where}: its labels are random, so {tokens.FROZEN}")
        return data.encoded(fields=json.dumps(data.structure))

    return raw._replace(assemble=assemble)


def _probes(sources: Sequence[Source], use: Roles) -> list[Probe]:
    """Probe the data sets. A field that varies in one counts as varying in both, so that they have the same form."""
    found = [probe(source, use.fields) for source in sources]
    return [each._replace(varying=found[0].varying | found[-1].varying) for each in found]


def _collect_pairs(
    spec: ObjectSpec, sources: Sequence[Source], parts: Sequence[scan.Part], use: Roles, notes: Notes
) -> RawSamples:
    """Return features and labels, which are encoded as those of a file are."""
    x, y = use.pair
    name = sources[0].factory.name
    features = [unchanged.check_features(part.arrays[x], name, x) for part in parts]
    labels = RawLabels([part.names[y] for part in parts], name, f"dataset.factory={spec.options.factory}")
    keys = [part.names[use.key] if use.key else None for part in parts]
    origin = "of dataset.validation_factory" if spec.options.validation_factory else f"of its split {sources[-1].split}"
    notes.describe(f"{name}: {len(features[0]):,} samples of {'x'.join(map(str, features[0].shape[1:]))} numbers")
    raw = label_samples(features, labels, spec, notes, keys=keys, validation_origin=origin)
    fields = x, y._replace(dtype="float32" if spec.kind == "numbers" else "int64")
    structure = Structure(fields, tuple(field.path for field in use.every if field not in use.pair))
    return raw._replace(assemble=lambda split: raw.assemble(split)._replace(structure=structure))


def _describe_draws(data: Dataset, sources: Sequence[Source], probes: Sequence[Probe], notes: Notes) -> None:
    factory = sources[0].factory
    if unused := [split for split in [*factory.splits][2:] if split != "test"]:
        notes.describe(f"{factory.name}: its split {listed(unused)} is not used")
    if data.augmented:
        notes.describe(f"{factory.name}: training samples are random (augmentation), and are drawn anew for every step")
    elif data.on_demand and not probes[-1].random:
        notes.describe(f"{factory.name}: samples are read on demand; dataset.resident=true keeps them in memory")
    if data.on_demand and probes[-1].random:
        remedy = "; to validate without augmentation, return a second data set" * (len(sources) == 1)
        notes.describe(f"{factory.name}: each validation sample has one fixed draw{remedy}")
