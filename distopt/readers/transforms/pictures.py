"""From an image file to pixels of one size: by a pretrained model's image processor, or by a resize and a crop."""

import math
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from distopt.datasets.transforms.base import Transform
from distopt.datasets.transforms.processor import BRIGHTEST, Processor
from distopt.system.files.untrusted import reason

PixelRange = np.ndarray  # the two values that become black and white in images of more than 8 bits
RANGE_OF_16_BITS = (0, 2**16 - 1)
QUANTILES = (0, 0.25, 0.75, 1)
EXPORTED = """from PIL import Image, ImageOps
def decode(image):
    if isinstance(image, np.ndarray):
        image = image[:, :, 0] if image.shape[2:] == (1,) else image
        image = Image.fromarray(image if image.dtype == np.uint8 else image.astype(np.float32))
    image = ImageOps.exif_transpose(image if isinstance(image, Image.Image) else Image.open(image))  # turn upright
    if image.mode[0] in "IF":  # more than 8 bits
        image = Image.fromarray(({reduced}).astype(np.uint8))
    return (image.convert("RGBA") if image.mode == "P" else image).convert("{mode}")"""


@dataclass(frozen=True)
class ImageDecoder(Transform):
    """Turns images upright, reduces them to 8 bits, and resizes them to cover a shape, of which it keeps the centre."""

    image_shape: np.ndarray  # height, width, and 1 or 3 channels
    pixel_range: PixelRange | None = None  # None: the upper byte of 16 bits
    processor: Processor | None = None  # of a pretrained model, which then resizes and crops; it is not stored

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of a decoded image."""
        return tuple(self.image_shape.tolist())

    @property
    def mode(self) -> str:
        """Pillow's name for the channels of a decoded image."""
        return "L" if self.shape[-1] == 1 else "RGB"

    def apply(self, x: Any) -> Any:
        """Return paths or PIL images as bytes of shape (N, *shape); raises ValueError if one cannot be read."""
        return np.array([*map(self._decode, x)], np.uint8).reshape(-1, *self.shape)

    def export(self, shape: tuple[int, ...]) -> list[str]:
        height, width, _ = self.shape
        fitted = f"ImageOps.fit(decode(image), ({width}, {height}), Image.Resampling.BILINEAR)"
        resizing = f"x = np.stack([{fitted} for image in x])  # resize, and crop at the centre"
        lines = [resizing]
        if self.pixel_range is None:
            lines = ['if not (isinstance(x, np.ndarray) and x.dtype.kind in "fi"):  # else pixels', f"    {resizing}"]
        return [*self.export_opening(), *lines, f"x = x.reshape(-1, {', '.join(map(str, self.shape))})"]

    def export_opening(self) -> list[str]:
        """Return the lines of a function `decode`, which takes an image through all steps before resizing."""
        reduced = "np.asarray(image).clip(0, 65535) // 256"
        if self.pixel_range is not None:
            reduced = 'np.rint(np.interp(image, p["pixel_range"], (0, 255)))'
        return EXPORTED.format(reduced=reduced, mode=self.mode).splitlines()

    def _decode(self, given: Any) -> np.ndarray:
        from PIL import Image, ImageOps

        image = reduce_to_8_bits(open_upright(given), self.pixel_range).convert(self.mode)
        if self.processor:
            return self.processor.pixels(image)
        height, width, _ = self.shape
        return np.asarray(ImageOps.fit(image, (width, height), Image.Resampling.BILINEAR))


def is_image_shape(shape: np.ndarray) -> bool:
    """Return whether three stored numbers can be the shape of a decoded image."""
    return shape.dtype.kind in "iu" and shape.min() > 0 and shape[-1] in (1, 3) and math.prod(shape.tolist()) < 2**31


def open_upright(given: Any) -> Any:
    """Return a path or a PIL image as a PIL image, turned as its EXIF tag says; raises ValueError."""
    from PIL import ImageOps

    with _open_lazily(given) as file:
        image = ImageOps.exif_transpose(file)
    return image.convert("RGBA") if image.mode == "P" else image


def exceeds_8_bits(image: Any) -> bool:
    """Return whether a PIL image has wide integers or floats, which Pillow's conversions would clip at 255."""
    return bool(image.mode.startswith(("I", "F")))


def reduce_to_8_bits(image: Any, pixel_range: PixelRange | None) -> Any:
    """Return a PIL image with 8 bits per channel; without a range, the upper byte of 16. Raises ValueError."""
    from PIL import Image

    if not exceeds_8_bits(image):
        return image
    values = _read_values(image)
    if pixel_range is None:
        if image.mode == "F":
            raise ValueError("its pixels are floats, and those of the training images were not")
        return Image.fromarray((values.clip(*RANGE_OF_16_BITS) >> 8).astype(np.uint8))
    return Image.fromarray(np.rint(np.interp(values, pixel_range, (0, BRIGHTEST))).astype(np.uint8))


def compute_quantiles(image: Any) -> np.ndarray:
    """Return the `QUANTILES` of a PIL image's distinct values, in which a background counts once; raises ValueError."""
    return np.quantile(np.unique(_read_values(image)).astype(np.float64), QUANTILES)


def read_quantiles(path: Path) -> np.ndarray:
    """Return `compute_quantiles` of a file; NaN for one of 8 bits, which is not decoded. Raises ValueError."""
    with _open_lazily(path) as image:
        return compute_quantiles(image) if exceeds_8_bits(image) else np.full(len(QUANTILES), np.nan)


def _read_values(image: Any) -> np.ndarray:
    values = np.asarray(image)
    if not np.isfinite(values).all():
        raise ValueError("some of its pixels are NaN or infinite")
    return values


@contextmanager
def _open_lazily(given: Any) -> Iterator[Any]:
    from PIL import Image, UnidentifiedImageError

    try:
        with nullcontext(given) if isinstance(given, Image.Image) else Image.open(Path(given).expanduser()) as file:
            yield file
    except UnidentifiedImageError:
        raise ValueError("it is no image") from None
    except Exception as error:  # Pillow's decoders have errors of their own
        raise ValueError(reason(error)) from None
