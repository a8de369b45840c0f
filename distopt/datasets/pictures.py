"""From an image file to pixels of one size: by a pretrained model's image processor, or by a resize and a crop."""

from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from distopt.files.untrusted import reason

BRIGHTEST = 255


class Resizer(NamedTuple):
    """Scales an image until it covers a shape, and keeps its centre."""

    shape: tuple[int, ...]  # height, width, and 1 or 3 channels

    def pixels(self, image: Any) -> np.ndarray:
        """Return a PIL image as bytes of that shape."""
        from PIL import Image, ImageOps

        height, width, channels = self.shape
        image = image.convert("L" if channels == 1 else "RGB")
        return np.asarray(ImageOps.fit(image, (width, height), Image.Resampling.BILINEAR)).reshape(self.shape)


class Processor(NamedTuple):
    """How a pretrained model reads images. Its input is (pixels / 255 − mean) / std."""

    model: str  # its name or folder
    revision: str | None
    settings: str  # of its image processor, as JSON
    shape: tuple[int, ...]  # height, width, channels
    mean: tuple[float, ...]  # of each channel
    std: tuple[float, ...]
    labels: tuple[str, ...]  # of the outputs of a pretrained classifier

    def pixels(self, image: Any) -> np.ndarray:
        """Return what the image processor makes of a PIL image, with the normalization undone, as bytes."""
        image = image.convert("L" if self.shape[-1] == 1 else "RGB")
        values = np.moveaxis(np.asarray(_loaded(self)(image)["pixel_values"][0]), 0, -1)
        return np.rint((values * self.std + self.mean).clip(0, 1) * BRIGHTEST).astype(np.uint8)


def opened(path: str | Path) -> Any:
    """Return a file's PIL image, upright and with 8 bits per channel; raises ValueError if it cannot be read."""
    from PIL import Image, ImageOps, UnidentifiedImageError

    try:
        with Image.open(Path(path).expanduser()) as file:
            image = ImageOps.exif_transpose(file)
    except UnidentifiedImageError:
        raise ValueError("it is no image") from None
    except Exception as error:  # Pillow's decoders have errors of their own
        raise ValueError(reason(error)) from None
    if image.mode == "F":
        raise ValueError("its pixels are floats of an unknown range")
    if image.mode.startswith("I"):  # Pillow would clip 16 bits at 255
        return Image.fromarray((np.asarray(image).clip(0, 2**16 - 1) >> 8).astype(np.uint8))
    return image.convert("RGBA") if image.mode == "P" else image


@lru_cache(maxsize=2)
def _loaded(processor: Processor) -> Any:
    from transformers import AutoImageProcessor

    return AutoImageProcessor.from_pretrained(
        processor.model, revision=processor.revision, backend="pil", trust_remote_code=False
    )
