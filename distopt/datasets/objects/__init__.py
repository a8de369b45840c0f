"""The user's own map-style data sets: anything with a length and samples by number."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from distopt.compat import corrections
from distopt.datasets.dataset import Dataset, leaves
from distopt.datasets.objects import collated, scan, tokens, unchanged
from distopt.datasets.objects.collation import find_containers
from distopt.datasets.objects.on_demand import Probe, probe
from distopt.datasets.objects.roles import UNCHANGED, Roles, roles
from distopt.datasets.objects.source import Source, opened
from distopt.datasets.own import assemble, finite
from distopt.errors import DataError, listed
from distopt.schema.run import RELEASE
from distopt.system.files import digest
from distopt.tasks.fields import Structure


def load(settings: Mapping[str, Any]) -> Dataset:
    """Return the samples of what `factory(**arguments)` makes: a data set, or one each to train and to validate on.

    A sample is a tuple or mapping of arrays. With `kind=classes` or `numbers`, the labels of pairs `(x, y)` are
    renumbered or standardized, as those of files are. With `kind=tokens` a sample is an array of T + 1 tokens.

    Raises:
        DataError: the factory or a data set fails, or samples do not fit each other; the message names the first.
    """
    kind = settings.get("kind", "classes")
    if settings.get("classes") and kind not in UNCHANGED:
        raise DataError(
            f"dataset.classes={settings['classes']}: has no effect with dataset.kind={kind}; set it to auto"
        )
    sources = opened(settings, seeded=kind in UNCHANGED)
    if any(source.collate_fn for source in sources):
        return collated.load(settings, sources)
    if kind == "tokens":
        return tokens.load(settings, sources)
    (sample,) = sources[0].drawn([0])
    use = roles(settings, sample, sources[0].where)
    changed, probes = bool(use.pair) and kind not in UNCHANGED, _probes(sources, use)
    random_label = use.label is not None and use.label.path in probes[0].varying
    fresh = settings.get("augmentation", "fresh") == "fresh" and not (changed and random_label)
    if kind not in UNCHANGED and (not changed or (fresh and any(each.random for each in probes))):
        probes = _probes(sources := opened(settings, seeded=True), use)  # as workers must get the same
    parts = scan.parts(settings, sources, probes, use, fresh)
    data = (_pairs if changed else unchanged.assembled)(settings, sources, parts, use)
    if data.structure and corrections.OWN_LOSSES.is_in(settings.get("release", RELEASE)):
        containers = find_containers(sample, [field.path for field in data.structure.fields])
        data = data._replace(structure=data.structure._replace(containers=tuple(containers)))
    whole = changed and not (fresh and any(each.random for each in probes))
    hashed = [*data.train, *data.validation] if whole else [array for part in parts for array in part.hashed]
    on_demand = not all(isinstance(leaf, np.ndarray) for leaf in leaves((data.train, data.validation)))
    data = data._replace(content=digest.of_arrays(hashed), on_demand=on_demand, augmented=fresh and probes[0].random)
    data = data._replace(told=(*data.told, *_told(data, sources, probes)))
    warnings = [each for it, found in zip(sources, probes, strict=True) for each in _doubts(settings, it, found, fresh)]
    return data._replace(warnings=(*data.warnings, *warnings)).encoded(fields=json.dumps(data.structure))


def _probes(sources: Sequence[Source], use: Roles) -> list[Probe]:
    """Probe the data sets. A field that varies in one counts as varying in both, so that they have the same form."""
    found = [probe(source, use.fields) for source in sources]
    return [each._replace(varying=found[0].varying | found[-1].varying) for each in found]


def _pairs(settings: Mapping[str, Any], sources: Sequence[Source], parts: Sequence[scan.Part], use: Roles) -> Dataset:
    """Make a data set of features and labels, as of a file."""
    (x, y), name = use.pair, sources[0].factory.name
    for part in parts:
        if isinstance(part.arrays[x], np.ndarray):
            finite(part.arrays[x], name, f"{x.name}: a value")
    train, *validation = [(part.arrays[x], part.names[y]) for part in parts]
    keys = [part.names[use.key] for part in parts] if use.key else []
    named = {**settings, "file": name, "validation_factory": name}
    data = assemble(named, train, validation[0] if validation else None, None, (), *keys)
    told = [f"{name}: {len(train[1]):,} samples of {'x'.join(map(str, data.shape))} numbers", *data.told]
    if not settings.get("validation_factory"):
        told = [line.replace("dataset.validation_factory", "its second data set") for line in told]
    fields = x, y._replace(dtype="float32" if data.kind == "numbers" else "int64")
    omitted = tuple(each.path for each in use.every if each not in use.pair)
    return data._replace(told=(*told,), structure=Structure(fields, omitted))


def _told(data: Dataset, sources: Sequence[Source], probes: Sequence[Probe]) -> list[str]:
    factory, found = sources[0].factory, []
    if unused := [*factory.splits][2:]:
        found.append(f"its split {listed(unused)} is not used")
    if data.augmented:
        found.append("training samples are random (augmentation), and are drawn anew for every step")
    elif data.on_demand and not probes[-1].random:
        found.append("samples are read on demand; dataset.resident=true keeps them in memory")
    if data.on_demand and probes[-1].random:
        way = "; to validate without augmentation, return a second data set" * (len(sources) == 1)
        found.append(f"each validation sample has one fixed draw{way}")
    return [f"{factory.name}: {line}" for line in found]


def _doubts(settings: Mapping[str, Any], source: Source, found: Probe, fresh: bool) -> list[str]:
    if not found.repeatable:
        return [
            f"{source.where}: two reads of a sample differ although all known generators were seeded, so the run "
            "cannot be repeated or replayed; draw from torch, np.random, random, or a generator in an attribute"
        ]
    if found.random and not fresh and settings.get("augmentation") != "frozen":
        return [f"{source.where}: its labels are random, so {tokens.FROZEN}"]
    return []
