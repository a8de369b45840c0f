"""A folder of images with one subfolder for each class. Images are decoded once, into a file of the cache."""

import json
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets import heads, pictures
from distopt.datasets.dataset import Dataset, whole
from distopt.datasets.inherited import source_in
from distopt.datasets.joined import joined
from distopt.datasets.mapped import Mapped, Scaled
from distopt.datasets.own import assemble
from distopt.datasets.pictures import BRIGHTEST, Processor, Resizer
from distopt.datasets.reading import reading
from distopt.datasets.tokenizer import KEY
from distopt.errors import DataError, listed
from distopt.files import digest
from distopt.files.image_folders import HELD_OUT, TRAINING, files_in, is_image, subfolders
from distopt.terminal import say

Settings = Mapping[str, Any]
FORM = "1"  # of the cached pixels; another one makes them anew
LARGEST = 224  # pixels of a side, unless dataset.size asks for more
IN_MEMORY = 256 << 20  # bytes up to which samples are kept in memory, and so are sent to workers on other machines
ANNOUNCED = 1000  # images from which decoding them is announced


class _Split(NamedTuple):
    """The images to train on, or those to validate on."""

    folder: Path
    setting: str  # that names it, with its value
    paths: list[Path]
    labels: np.ndarray
    skipped: list[str]  # files that are no images, or have no class
    content: str  # a hash

    def images(self) -> Iterator[Any]:
        """Yield the PIL images; raises DataError."""
        for path in self.paths:
            try:
                yield pictures.opened(path)
            except ValueError as error:
                raise DataError(f"{self.setting}: {path} cannot be read ({error}); replace or remove it") from None


def load(settings: Settings) -> Dataset:
    """Return images of shape (height, width, channels): from 0 to 1, or as a pretrained model's processor makes them.

    Raises:
        DataError: a folder is missing or has no classes, or an image cannot be read.
    """
    processor: Processor | None = settings.get(KEY)
    splits = _splits(settings)
    reader, how = (processor, "by the model's image processor") if processor else _resizer(splits[0], settings)
    mean, std = (np.array(each, np.float32) for each in ((processor.mean, processor.std) if processor else (0, 1)))
    parts = [(Scaled(_decoded(each, reader), BRIGHTEST * mean, BRIGHTEST * std), each.labels) for each in splits]
    data = assemble(settings, parts[0], parts[1] if len(parts) > 1 else None)
    if sum(x.nbytes for x, _ in parts) <= IN_MEMORY:
        data = data._replace(train=whole(data.train), validation=whole(data.validation))
    size = " × ".join(map(str, reader.shape))
    told = [f"{each.folder}: {len(each.paths):,} images, read as {size} {how}" for each in splits]
    warnings = [
        f"{each.setting}: leaves out {listed(each.skipped, 3)}, as only images in the folder of a class are read"
        for each in splits
        if each.skipped
    ]
    data = data._replace(told=(*told, *data.told), warnings=(*warnings, *data.warnings)).encoded(brightest=BRIGHTEST)
    if processor and source_in(settings).encoding.classes is None:  # else the head is that of a trained model
        data = heads.matched(data, processor.labels, processor.model)
    return data.encoded(mean=mean, std=std) if processor else data


def _splits(settings: Settings) -> list[_Split]:
    """Return the training images, and the validation images if a setting or a subfolder's name marks them."""
    with reading(settings):
        root = Path(settings["file"]).expanduser()
        within = {each.name.lower(): each for each in subfolders(root)}
        divided = {name: within[name] for name in (*TRAINING, *HELD_OUT) if name in within and subfolders(within[name])}
    train, held_out = (next(filter(None, map(divided.get, names)), None) for names in (TRAINING, HELD_OUT))
    if not train and len(within) > 1 and within.keys() <= {*TRAINING, *HELD_OUT}:  # these are no classes
        train = next(filter(None, map(within.get, TRAINING)), None)
    found = [_split(train or root, settings, "file")]
    if given := settings.get("validation_file"):
        return [*found, _split(Path(given).expanduser(), settings, "validation_file")]
    return [*found, _split(held_out, settings, "file")] if train and held_out else found


def _split(folder: Path, settings: Settings, key: str) -> _Split:
    setting, kept, skipped = f"dataset.{key}={settings[key]}", [], []
    with reading(settings, key):
        for path in (each.relative_to(folder) for each in files_in(folder)):
            if is_image(path) and len(path.parts) > 1:
                kept.append(path)
            elif is_image(path) or (len(path.parts) > 1 and path.name not in ("Thumbs.db", "desktop.ini")):
                skipped.append(str(path))
        if broken := next((folder / path for path in kept if not (folder / path).is_file()), None):
            raise ValueError(f"{broken} is a broken link; remove it")
        content = digest.of_images(folder)
    if not kept:
        like = folder / "cat" / "1.jpg"
        raise DataError(f"{setting}: has no images by class; put those of each class into a subfolder, as in {like}")
    labels = np.array([path.parts[0] for path in kept])
    return _Split(folder, setting, [folder / path for path in kept], labels, skipped, content)


def _resizer(split: _Split, settings: Settings) -> tuple[Resizer, str]:
    """Return the shape of `dataset.size`, or the images' own, or else a square of their usual shorter side."""

    def shapes() -> Iterator[bytes]:
        for image in split.images():
            yield np.array([image.height, image.width, 1 if image.mode in ("1", "L", "LA") else 3], np.int32).tobytes()

    own = joined(f"shapes\0{FORM}\0{split.content}", shapes, split.setting)[:].view(np.int32).reshape(-1, 3)
    sizes, size = own[:, :2], settings.get("size")
    if size is None:
        usual = int(np.median(sizes.min(axis=1)))
        size = sizes[0] if (sizes == sizes[0]).all() and usual <= LARGEST else min(usual, LARGEST)
    how = "pixels" + ", resized and cropped at the centre (dataset.size)" * bool((sizes != size).any())
    return Resizer((*np.broadcast_to(size, 2).tolist(), int(own[:, 2].max()))), how


def _decoded(split: _Split, reader: Resizer | Processor) -> Mapped:
    def parts() -> Iterator[bytes]:
        if len(split.paths) >= ANNOUNCED:
            say(f"{split.folder}: decoding {len(split.paths):,} images, once for this size", file=sys.stderr)
        yield from (reader.pixels(image).tobytes() for image in split.images())

    file = joined(json.dumps([FORM, split.content, reader]), parts, split.setting)
    return Mapped(file.path, np.uint8, 0, (len(split.paths), *reader.shape))
