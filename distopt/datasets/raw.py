"""What a reader returns."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from distopt.datasets.dataset import Dataset, Samples
from distopt.datasets.held_out import Holdout, Split
from distopt.datasets.transforms.base import Transform


class RawSamples(NamedTuple):
    """Samples as their source has them, and what the later stages of the pipeline should do with them."""

    parts: Sequence[Samples]  # the training samples, and the validation samples if the source has its own
    assemble: Callable[[Split], Dataset]  # encodes the targets of the split samples, and describes them
    holdout: Holdout = Holdout()
    transforms: Sequence[type[Transform]] = ()  # of the features, in order
    has_both_splits: bool = False  # one to validate and one to test on, of which `DataSpec.takes_test` has chosen
