"""New images, resized as those of training were."""

from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from distopt.datasets import pictures
from distopt.errors import DataError
from distopt.trained.inputs import WHAT


def pixels(samples: Any, reader: pictures.Resizer | pictures.Processor) -> Any:
    """Return files, PIL images and arrays of bytes as pixels of the model's shape; raises DataError.

    Other arrays are taken for such pixels already.
    """
    if isinstance(samples, np.ndarray) and samples.dtype.kind in "fi":
        return samples
    shape = getattr(samples, "shape", ())
    single = isinstance(samples, str | Path | Image.Image) or len(shape) == 2 or shape[2:] in ((1,), (3,), (4,))
    found = [reader.pixels(_image(each)) for each in ([samples] if single else samples)]
    return np.array(found).reshape(-1, *reader.shape)


def _image(given: Any) -> Any:
    if isinstance(given, str | Path):
        try:
            return pictures.opened(given)
        except ValueError as error:
            raise DataError(f"{WHAT}: {given} cannot be read ({error}); give the path of an image") from None
    if isinstance(given, Image.Image):
        return given
    array = np.asarray(given)
    if array.dtype != np.uint8 or array.ndim < 2 or array.shape[2:] not in ((), (1,), (3,), (4,)):
        raise DataError(f"{WHAT}: give paths, PIL images, or uint8 arrays of shape (height, width, channels)")
    return Image.fromarray(array[..., 0] if array.shape[2:] == (1,) else array)
