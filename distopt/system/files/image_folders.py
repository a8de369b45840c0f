"""Folders of images with one subfolder for each class. All functions raise one of `untrusted.BROKEN`."""

import os
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

SUFFIXES = (".avif", ".bmp", ".gif", ".jfif", ".jpeg", ".jpg", ".pgm", ".png", ".ppm", ".tif", ".tiff", ".webp")
TRAINING = ("train", "training")  # names of the subfolders of a data set that is split already
TEST = ("test", "testing")
HELD_OUT = ("validation", "valid", "val", "dev", *TEST)  # in order of preference
HIDDEN = (".", "__MACOSX", "@eaDir")  # beginnings of names that systems add
OTHERS = ("config.json", "state.json", "run.json")  # mark a model, a table and a run, which may have figures


def subfolders(folder: Path) -> list[Path]:
    """Return the visible subfolders, sorted by name."""
    return sorted(each for each in folder.iterdir() if not each.name.startswith(HIDDEN) and each.is_dir())


def files_in(folder: Path, above: tuple[Path, ...] = ()) -> Iterator[Path]:
    """Yield the visible files at any depth, sorted by path. Links are followed, unless they lead to a folder above."""
    if (real := folder.resolve()) in above:
        return
    with os.scandir(folder) as entries:
        found = sorted((each.name, each.is_dir()) for each in entries if not each.name.startswith(HIDDEN))
    for name, is_folder in found:
        yield from files_in(folder / name, (*above, real)) if is_folder else [folder / name]


def is_image(path: Path) -> bool:
    """Return whether a file has the suffix of an image."""
    return path.suffix.lower() in SUFFIXES


def images_in(folder: Path) -> Iterator[Path]:
    """Yield the images at any depth, sorted by path."""
    return filter(is_image, files_in(folder))


def is_image_folder(path: Path) -> bool:
    """Return whether a folder has images in two subfolders or in `train`; one will do if it has no files itself."""
    if not path.is_dir() or any((path / name).exists() for name in OTHERS):
        return False
    found = [*islice((each for each in subfolders(path) if os.access(each, os.R_OK) and any(images_in(each))), 2)]
    if len(found) != 1:
        return bool(found)
    files = (each for each in path.iterdir() if not each.name.startswith(HIDDEN) and each.is_file())
    return found[0].name.lower() in TRAINING or not any(files)
