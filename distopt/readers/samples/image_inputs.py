"""New images, scaled and resized as those of training were."""

import warnings
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from distopt.errors import DataError
from distopt.readers.samples.inputs import WHAT
from distopt.readers.transforms import pictures
from distopt.readers.vision import image_content


def pixels(samples: Any, decoder: pictures.ImageDecoder) -> Any:
    """Return files, PIL images and arrays as pixels of the model's shape, from 0 to 255; raises DataError.

    An array of floats or signed integers is taken for such pixels already, unless it is greyscale and the run has a
    `pixel_range`. Then it has the unit of the training files.
    """
    pixel_range = decoder.pixel_range
    is_signed = isinstance(samples, np.ndarray) and samples.dtype.kind in "fi"
    if is_signed and (pixel_range is None or samples.shape[-1] == 3):
        return samples
    if is_signed and samples.ndim <= 2 and samples.shape[-1] == np.prod(decoder.shape):  # flattened images
        samples = samples.reshape(-1, *decoder.shape)
    shape = getattr(samples, "shape", ())
    single = isinstance(samples, str | Path | Image.Image) or len(shape) == 2 or shape[2:] in ((1,), (3,), (4,))
    decoded, quantiles = [], []
    for index, sample in enumerate([samples] if single else samples):
        image = _image(sample, pixel_range)
        try:
            decoded.append(decoder.apply([image]))
        except ValueError as error:
            raise DataError(f"{WHAT}: image {index} cannot be read ({error}); replace or remove it") from None
        if pictures.exceeds_8_bits(image):
            quantiles.append(pictures.compute_quantiles(image))
    applied_range = np.array(pictures.RANGE_OF_16_BITS) if pixel_range is None else pixel_range
    if problem := image_content.describe_range_mismatch(np.array(quantiles), applied_range):
        remedy = "train a new run on such images" if pixel_range is None else "use the unit of the training images"
        warnings.warn(f"{WHAT}: {problem}; {remedy}", stacklevel=6)  # the caller of `predict`
    return np.array(decoded).reshape(-1, *decoder.shape)


def _image(given: Any, pixel_range: pictures.PixelRange | None) -> Any:
    if isinstance(given, str | Path):
        try:
            return pictures.open_upright(given)
        except ValueError as error:
            raise DataError(f"{WHAT}: {given} cannot be read ({error}); give the path of an image") from None
    if isinstance(given, Image.Image):
        return given
    array = np.asarray(given)
    is_grey = array.ndim == 2 or array.shape[2:] == (1,)
    if pixel_range is not None and is_grey and array.dtype.kind in "fiu" and array.dtype != np.uint8:
        return Image.fromarray(array.reshape(array.shape[:2]).astype(np.float32))
    if array.dtype != np.uint8 or array.ndim < 2 or array.shape[2:] not in ((), (1,), (3,), (4,)):
        raise DataError(f"{WHAT}: give paths, PIL images, or uint8 arrays of shape (height, width, channels)")
    return Image.fromarray(array[..., 0] if array.shape[2:] == (1,) else array)
