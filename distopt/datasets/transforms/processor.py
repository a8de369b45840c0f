"""A pretrained model's image processor."""

from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np

BRIGHTEST = 255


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
        values = np.moveaxis(np.asarray(_loaded(self)(image)["pixel_values"][0]), 0, -1)
        return np.rint((values * self.std + self.mean).clip(0, 1) * BRIGHTEST).astype(np.uint8)


@lru_cache(maxsize=2)
def _loaded(processor: Processor) -> Any:
    from transformers import AutoImageProcessor

    return AutoImageProcessor.from_pretrained(
        processor.model, revision=processor.revision, backend="pil", trust_remote_code=False
    )
