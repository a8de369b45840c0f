"""What a run trains on."""

from typing import Any, NamedTuple

from distopt.datasets.spec import DataSpec
from distopt.training.spec.choice import Choice


class Inputs(NamedTuple):
    """The model, the data and their batches."""

    model: Choice
    dataset: DataSpec[Any]
    attackers_borrow_samples: bool  # they get no part of the partition
    weighs_unequal_shards: bool  # by their samples, wherever an update is the mean of a round
    is_resident: bool | None  # the device keeps all training samples; None: by their size
    batch_size: int
    micro_batch_size: int | None  # None: gradients are not accumulated
    label_smoothing: float
    teacher: str | None
    accepts_faults: bool  # a model that is known to train wrongly is not refused

    @property
    def partition(self) -> str:
        """How the samples are dealt to the workers; empty without data."""
        return self.dataset.partition

    @property
    def pass_size(self) -> int:
        """The samples of one forward and backward pass."""
        return self.micro_batch_size or self.batch_size
