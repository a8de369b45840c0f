"""Checks that the subfolders of an image folder are its classes, and that none is left out unnoticed."""

import os
import re
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from distopt.errors import DataError, listed
from distopt.schema.spelling import spell_remedy
from distopt.system.files.image_folders import HELD_OUT, TRAINING, images_in, subfolders

NAMED = 3  # folders in a message
SPLIT = re.compile(r"train|test|(?<![a-z])(e?val|dev(?![a-z]))|label", re.IGNORECASE)  # in the name of a folder


class _ClassFolder(NamedTuple):
    """The innermost folder that holds all images of a class."""

    path: Path
    image_count: int
    subfolder_names: set[str]  # of those with images; empty if most images are in the folder itself


def require_clear_classes(folder: Path, images: Sequence[Path], setting: str, *, is_settled: bool) -> None:
    """Raise DataError if the supposed classes look like splits, whose own subfolders are the classes.

    If it `is_settled` that they are none, only a single supposed class with subfolders is refused.
    """
    classes = _describe_classes(folder, images)
    divided = [each for each in classes.values() if len(each.subfolder_names) > 1]
    if not divided:
        return
    largest, *others = sorted(divided, key=lambda each: -each.image_count)
    inner_names = listed(sorted(largest.subfolder_names), NAMED)
    remedy = spell_remedy("dataset.file", largest.path)
    if len(classes) == 1:
        raise DataError(f"{setting}: has only the class {listed(classes)}; for the classes {inner_names}, set {remedy}")
    lowercase_names = {name.lower() for name in largest.subfolder_names}
    if is_settled or lowercase_names <= {*TRAINING, *HELD_OUT}:
        return
    similar = [each for each in others if any(name.lower() in lowercase_names for name in each.subfolder_names)]
    if similar:
        remedy += " " + spell_remedy("dataset.validation_file", similar[0].path)
    elif len(divided) == len(classes) or not any(map(SPLIT.search, classes)):  # groups of their own, such as patients
        return
    raise DataError(
        f"{setting}: the folders {listed(classes, NAMED)} are classes or splits; for these classes set "
        f"dataset.grouped=true, and for the classes {inner_names} set {remedy}"
    )


def find_unused_folders(root: Path, used: Sequence[Path]) -> list[Path]:
    """Return the subfolders with images that are no part of a used folder; raises one of `untrusted.BROKEN`."""
    resolved = {folder.resolve() for folder in used}
    if root.resolve() in resolved:
        return []
    others = [each for each in subfolders(root) if not any(path.is_relative_to(each.resolve()) for path in resolved)]
    return [each for each in others if os.access(each, os.R_OK) and any(images_in(each))]


def _describe_classes(folder: Path, images: Sequence[Path]) -> dict[str, _ClassFolder]:
    parents_by_class = defaultdict(list)
    for image in images:
        parent = image.parts[len(folder.parts) : -1]
        parents_by_class[parent[0]].append(parent)
    classes = {}
    for name, parents in parents_by_class.items():
        common = Path(os.path.commonpath([Path(*parent) for parent in set(parents)]))
        depth = len(common.parts)
        inner_names = [parent[depth] for parent in parents if len(parent) > depth]
        is_divided = 2 * len(inner_names) > len(parents)
        classes[name] = _ClassFolder(folder / common, len(parents), set(inner_names) if is_divided else set())
    return classes
