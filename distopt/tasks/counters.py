"""The counters of Lightning's `Trainer`, as model state: each worker counts its own forward passes in training."""

from typing import NamedTuple

PROGRESS = "trainer_progress"  # the buffer that holds them


class Progress(NamedTuple):
    """How far a worker has come. A pass takes a batch, or a micro-batch as with `accumulate_grad_batches`."""

    passes: int = 0
    shard_size: int = 2**30
    pass_size: int = 1
    batch_size: int = 1

    @property
    def global_step(self) -> int:
        """The steps that the worker has taken."""
        return self.passes * self.pass_size // self.batch_size

    @property
    def current_epoch(self) -> int:
        """The times that it has gone through its shard."""
        return self.passes * self.pass_size // self.shard_size

    @property
    def batch_idx(self) -> int:
        """The passes that have begun in this epoch."""
        return self.passes * self.pass_size % self.shard_size // self.pass_size
