"""A folder of images with one subfolder for each class. Images are decoded once, into a file of the cache."""

import json
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import Source
from distopt.datasets.held_out import Split
from distopt.datasets.mapped import Mapped
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec, InputFile
from distopt.datasets.transforms.processor import BRIGHTEST, Processor
from distopt.datasets.transforms.scaling import PixelScaler, ProcessorScaler
from distopt.errors import DataError, listed
from distopt.readers.joined import joined
from distopt.readers.labelled import label_samples
from distopt.readers.labels import RawLabels
from distopt.readers.transforms import pictures
from distopt.readers.transforms.pictures import ImageDecoder, PixelRange
from distopt.readers.vision import image_content, image_layout
from distopt.schema.spelling import spell_remedy
from distopt.system.files import digest
from distopt.system.files.image_folders import HELD_OUT, TEST, TRAINING, files_in, is_image, subfolders
from distopt.system.terminal import say

FORM = "1"  # of the cached pixels; another one makes them anew
LARGEST = 224  # pixels of a side, unless dataset.size asks for more
IN_MEMORY = 256 << 20  # bytes up to which samples are kept in memory, and so are sent to workers on other machines
ANNOUNCED = 1000  # images from which decoding them is announced


class _Folder(NamedTuple):
    """The images to train on, or those to validate on."""

    root: Path
    setting: str  # that names it, with its value
    paths: list[Path]
    labels: np.ndarray
    skipped: list[str]  # files that are no images or have no class, and empty folders
    content: str  # a hash

    def read_each(self, read: Callable[[Path], Any]) -> Iterator[Any]:
        """Yield what a function reads from each image file; its ValueError becomes a DataError."""
        for path in self.paths:
            try:
                yield read(path)
            except ValueError as error:
                raise DataError(f"{self.setting}: {path} cannot be read ({error}); replace or remove it") from None


class Options(NamedTuple):
    """See `conf/dataset/images.yaml`."""

    size: int | list[int] | None
    grouped: bool


def read(spec: DataSpec[Options], pretrained: Pretrained, notes: Notes) -> RawSamples:
    """List the images, and decode them after the split, since the training images decide their pixel range.

    They get the shape (height, width, channels), and values from 0 to 1 or those of a pretrained model's processor.

    Raises:
        DataError: a folder is missing or has no classes, or an image cannot be read.
    """
    processor = pretrained.preprocessor if isinstance(pretrained.preprocessor, Processor) else None
    folders, has_both_splits = _find_folders(spec)
    is_settled = spec.options.grouped or len(folders) > 1
    image_layout.require_clear_classes(folders[0].root, folders[0].paths, folders[0].setting, is_settled=is_settled)
    numbers = [np.arange(len(folder.paths)) for folder in folders]
    labels = RawLabels([folder.labels for folder in folders], spec.file.path, f"labels of {spec.file.path}")
    origin = "of dataset.validation_file" if folders[-1].setting != spec.file.setting else "as the data are divided"
    raw = label_samples(numbers, labels, spec, notes, validation_origin=origin)

    def assemble(split: Split) -> Dataset:
        pixel_range = _fit_pixel_range(folders[0], split.train[0], pretrained.source)
        decoder, method = _fit_decoder(folders[0], pixel_range, spec, pretrained)
        parts = _decode_folders(folders, decoder, method, pretrained.source, notes)
        for folder, pixels in zip(folders, parts, strict=True):
            if loss := image_content.describe_lost_content(pixels, folder.paths):
                raise DataError(_describe_problem(folder, loss, pretrained.source))
        train, validation = split.divide(parts)
        if 4 * (train.size + validation.size) <= IN_MEMORY:  # as float32
            train, validation = train[:], validation[:]
        data = raw.assemble(split._replace(train=(train, split.train[1]), validation=(validation, split.validation[1])))
        _report_unused_folders(folders, spec.file, notes)
        if pixel_range is not None:
            notes.lines[0] += f"; in images of over 8 bits, {pixel_range[0]:g} is black and {pixel_range[1]:g} is white"
            data = data._replace(relative=True).encoded(pixel_range=pixel_range)
        if processor:
            data = data.encoded(mean=np.array(processor.mean, np.float32), std=np.array(processor.std, np.float32))
        return data.encoded(image_shape=decoder.image_shape, brightest=BRIGHTEST)

    scaler = ProcessorScaler if processor else PixelScaler
    return raw._replace(assemble=assemble, transforms=[scaler], has_both_splits=has_both_splits)


def _fit_decoder(
    folder: _Folder, pixel_range: PixelRange | None, spec: DataSpec[Options], pretrained: Pretrained
) -> tuple[ImageDecoder, str]:
    """Return the decoder of all images, and in words how it gives them their size.

    That is the size of an image processor, of `dataset.size` or of a trained model, or else the training images' own,
    or a square of their usual shorter side.
    """
    if isinstance(processor := pretrained.preprocessor, Processor):
        return ImageDecoder(np.array(processor.shape), pixel_range, processor), "by the model's image processor"
    shapes = _read_shapes(folder)
    sizes, size, channels = shapes[:, :2], spec.options.size, shapes[:, 2].max()
    origin = "dataset.size"
    trained = pretrained.source.precedent.image_shape
    if trained is not None:
        channels = trained[2]
        if size is None:
            size, origin = trained[:2].tolist(), "as for the trained model"
    if size is None:
        usual = int(np.median(sizes.min(axis=1)))
        size = sizes[0] if (sizes == sizes[0]).all() and usual <= LARGEST else min(usual, LARGEST)
    method = f"pixels, resized and cropped at the centre ({origin})" if (sizes != size).any() else "pixels"
    return ImageDecoder(np.array([*np.broadcast_to(size, 2), channels], np.int64), pixel_range), method


def _decode_folders(
    folders: list[_Folder], decoder: ImageDecoder, method: str, source: Source, notes: Notes
) -> list[Mapped]:
    """Return the pixels of each folder as bytes."""
    size = " × ".join(map(str, decoder.shape))
    parts = [_decode_folder(folder, decoder) for folder in folders]
    for folder, pixels in zip(folders, parts, strict=True):
        notes.describe(f"{folder.root}: {len(folder.paths):,} images, read as {size} {method}")
        notes.warn(*_check_content(folder, pixels, decoder.pixel_range, source))
    for folder in folders:
        if skipped := listed(folder.skipped, 3):
            notes.warn(f"{folder.setting}: leaves out {skipped}, as only images in the folder of a class are read")
    return parts


def _find_folders(spec: DataSpec[Options]) -> tuple[list[_Folder], bool]:
    """Return the training images, with the held-out ones if these are marked, and `RawSamples.has_both_splits`."""
    with spec.file.reading():
        root = Path(spec.file.path).expanduser()
        within = {each.name.lower(): each for each in subfolders(root)}
        divided = {name: within[name] for name in (*TRAINING, *HELD_OUT) if name in within and subfolders(within[name])}
    train, held_out = (next(filter(None, map(divided.get, names)), None) for names in (TRAINING, HELD_OUT))
    if not train and len(within) > 1 and within.keys() <= {*TRAINING, *HELD_OUT}:  # these are no classes
        train = next(filter(None, map(within.get, TRAINING)), None)
    found = [_list_images(train or root, spec.file)]
    if len(spec.files) > 1:
        held_out, file = Path(spec.files[1].path).expanduser(), spec.files[1]
    elif train and held_out:
        file = spec.file
    else:
        return found, False
    test = next(filter(None, map(divided.get, TEST)), None)
    if train is None or test is None or test.resolve() == held_out.resolve():
        return [*found, _list_images(held_out, file)], False
    return [*found, _list_images(test, spec.file) if spec.takes_test else _list_images(held_out, file)], True


def _list_images(folder: Path, file: InputFile) -> _Folder:
    setting, kept, skipped = file.setting, [], []
    with file.reading():
        for path in (each.relative_to(folder) for each in files_in(folder)):
            if is_image(path) and len(path.parts) > 1:
                kept.append(path)
            elif is_image(path) or (len(path.parts) > 1 and path.name not in ("Thumbs.db", "desktop.ini")):
                skipped.append(str(path))
        skipped += [each.name for each in subfolders(folder) if not any(files_in(each))]
        if broken := next((folder / path for path in kept if not (folder / path).is_file()), None):
            raise ValueError(f"{broken} is a broken link; remove it")
        content = digest.of_images(folder)
    if not kept:
        like = folder / "cat" / "1.jpg"
        raise DataError(f"{setting}: has no images by class; put those of each class into a subfolder, as in {like}")
    labels = np.array([path.parts[0] for path in kept])
    return _Folder(folder, setting, [folder / path for path in kept], labels, skipped, content)


def _report_unused_folders(used: list[_Folder], file: InputFile, notes: Notes) -> None:
    """List the folders beside the used ones: in a warning, unless they are further held-out sets."""
    with file.reading():
        unused = image_layout.find_unused_folders(Path(file.path).expanduser(), [folder.root for folder in used])
        with_classes = [folder for folder in unused if subfolders(folder)]
    if not unused:
        return
    message = f"{file.setting}: leaves out the images in {listed([folder.name for folder in unused], 5)}"
    if len(used) > 1 and all(folder.name.lower() in HELD_OUT for folder in unused):
        notes.describe(message)
        return
    message += f"; to train on them, move them into the class folders of {used[0].root}"
    if with_classes:
        message += "; to validate on them, set " + spell_remedy("dataset.validation_file", with_classes[0])
    notes.warn(message)


def _read_quantiles(folder: _Folder) -> np.ndarray:
    """Return a row of `pictures.read_quantiles` for each image."""

    def rows() -> Iterator[bytes]:
        return (quantiles.tobytes() for quantiles in folder.read_each(pictures.read_quantiles))

    file = joined(f"quantiles\0{FORM}\0{folder.content}", rows, folder.setting)
    return file[:].view(np.float64).reshape(len(folder.paths), -1)


def _fit_pixel_range(folder: _Folder, rows: np.ndarray, source: Source) -> PixelRange | None:
    """Return the range of a trained model, or else that of the training images of more than 8 bits, if any are."""
    if PixelScaler.restore(source.encoding):
        return source.encoding.pixel_range
    quantiles = _read_quantiles(folder)[rows]
    return None if np.isnan(quantiles).all() else np.array([np.nanmin(quantiles), np.nanmax(quantiles)])


def _check_content(folder: _Folder, pixels: Mapped, pixel_range: PixelRange | None, source: Source) -> list[str]:
    """Return a warning if decoding has lost the content of images, or has scaled them unequally."""
    quantiles = _read_quantiles(folder)
    quantiles = quantiles[~np.isnan(quantiles[:, 0])]
    problem = image_content.describe_blank_images(pixels, folder.paths)
    if pixel_range is not None:
        problem = image_content.describe_range_mismatch(quantiles, pixel_range) or problem
        if not problem and len(quantiles) < len(folder.paths):
            problem = (
                f"{len(folder.paths) - len(quantiles):,} of {len(folder.paths):,} images have 8 bits, and are not "
                f"scaled as the training images with pixel values from {pixel_range[0]:g} to {pixel_range[1]:g} are"
            )
    return [_describe_problem(folder, problem, source)] if problem else []


def _describe_problem(folder: _Folder, problem: str, source: Source) -> str:
    """Return the message for a problem with the content of decoded images."""
    if not np.isnan(_read_quantiles(folder)).all() and PixelScaler.restore(source.encoding):
        remedy = f"the scaling is that of {source.setting}, so set refit_preprocessing=true"
    else:
        remedy = "save all images with 8 bits per channel, visible contrast and no transparency"
    return f"{folder.setting}: in {folder.root}, {problem}; {remedy}"


def _read_shapes(folder: _Folder) -> np.ndarray:
    """Return height, width and channels of each upright image."""

    def shapes() -> Iterator[bytes]:
        for image in folder.read_each(pictures.open_upright):
            is_grey = image.mode in ("1", "L", "LA") or pictures.exceeds_8_bits(image)
            yield np.array([image.height, image.width, 1 if is_grey else 3], np.int32).tobytes()

    return joined(f"shapes\0{FORM}\0{folder.content}", shapes, folder.setting)[:].view(np.int32).reshape(-1, 3)


def _decode_folder(folder: _Folder, decoder: ImageDecoder) -> Mapped:
    def parts() -> Iterator[bytes]:
        if len(folder.paths) >= ANNOUNCED:
            say(f"{folder.root}: decoding {len(folder.paths):,} images, once for this size", file=sys.stderr)
        yield from folder.read_each(lambda path: decoder.apply([path]).tobytes())

    scaling = [] if decoder.pixel_range is None else decoder.pixel_range.tolist()
    mark = json.dumps([FORM, folder.content, decoder.processor or [decoder.shape], *scaling])
    return Mapped(joined(mark, parts, folder.setting).path, np.uint8, 0, (len(folder.paths), *decoder.shape))
