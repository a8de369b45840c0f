"""The preprocessing of a trained model, restored from its encoding."""

from distopt.datasets.encoding import Encoding
from distopt.datasets.transforms.base import Transform
from distopt.datasets.transforms.columns import ColumnEncoder
from distopt.datasets.transforms.pictures import ImageDecoder
from distopt.datasets.transforms.scaling import PixelScaler, Standardizer
from distopt.datasets.transforms.whitening import Whitener


def restore_scaling(encoding: Encoding) -> list[Transform]:
    """Return the transforms of an array of features, in the order in which training applied them."""
    transforms = PixelScaler.restore(encoding), Standardizer.restore(encoding), Whitener.restore(encoding)
    return [transform for transform in transforms if transform]


def export_transforms(encoding: Encoding, shape: tuple[int, ...]) -> list[str]:
    """Return the lines of Python that lead from raw samples to features; see `Transform.export`."""
    transforms = ImageDecoder.restore(encoding), ColumnEncoder.restore(encoding), *restore_scaling(encoding)
    return [line for transform in transforms if transform for line in transform.export(shape)]
