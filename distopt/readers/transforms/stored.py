"""The preprocessing of a trained model, restored from its encoding."""

from distopt.datasets.encoding import Encoding
from distopt.datasets.transforms.base import Transform
from distopt.datasets.transforms.scaling import PixelScaler, Standardizer
from distopt.datasets.transforms.whitening import Whitener
from distopt.readers.transforms.columns import ColumnEncoder
from distopt.readers.transforms.pictures import ImageDecoder, is_image_shape


def restore_scaling(encoding: Encoding) -> list[Transform]:
    """Return the transforms of an array of features, in the order in which training applied them."""
    transforms = PixelScaler.restore(encoding), Standardizer.restore(encoding), Whitener.restore(encoding)
    return [transform for transform in transforms if transform]


def export_transforms(encoding: Encoding, shape: tuple[int, ...]) -> list[str]:
    """Return the lines of Python that lead from raw samples to features; see `Transform.export`."""
    transforms = ImageDecoder.restore(encoding), ColumnEncoder.restore(encoding), *restore_scaling(encoding)
    return [line for transform in transforms if transform for line in transform.export(shape)]


def list_shapes(encoding: Encoding) -> dict[str, tuple[int, ...]]:
    """Return the shapes that the arrays of a table's preprocessing must have; raises ValueError for wrong images."""
    image_shape = encoding.image_shape
    if image_shape is not None and image_shape.shape == (3,) and not is_image_shape(image_shape):
        raise ValueError(f"its preprocessing has images of the shape {image_shape.tolist()}")
    if not (encoder := ColumnEncoder.restore(encoding)):
        return {}
    of_features, of_columns = (len(encoder.features),), (encoder.columns.size,)
    return {"mean": of_features, "std": of_features, "fill": of_columns, "baselines": of_columns}
