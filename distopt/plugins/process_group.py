"""The error for a user's code that calls `torch.distributed`, as code for DistributedDataParallel does."""

from collections.abc import Iterator
from contextlib import contextmanager

from distopt.errors import DistoptError
from distopt.plugins import line_of

#: PyTorch raises a plain ValueError, whose message advises this call
ADVISED_CALL = "init_process_group"


class ProcessGroupError(DistoptError):
    """The user's code needs a process group. This is no ValueError, since no other layout or loss can help."""


def refuse_process_group(error: Exception) -> None:
    """Raise ProcessGroupError if an error of the user's code comes from the lack of a process group."""
    if isinstance(error, ProcessGroupError):
        raise error
    if ADVISED_CALL in str(error):
        raise ProcessGroupError(
            f"it calls torch.distributed{line_of(error)}, but workers have no process group; remove such calls, "
            "DistributedDataParallel and DistributedSampler, since distopt shards the data and combines the updates"
        ) from error


@contextmanager
def explaining_process_group() -> Iterator[None]:
    """Apply `refuse_process_group` to the errors of a block, and pass on all others."""
    try:
        yield
    except Exception as error:
        refuse_process_group(error)
        raise
