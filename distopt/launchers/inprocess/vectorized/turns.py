"""What a server does next, as a launcher puts it off."""

from typing import NamedTuple

from distopt.cluster import Commit
from distopt.training.schedule.progress import NO_PROGRESS, Progress

STRETCH = 1024  # turns taken in one go, at most


class Turn(NamedTuple):
    """What a run's server does next: an update, or it drops a commit."""

    time_s: float
    version: int  # of the center after it
    commits: tuple[Commit, ...]
    applied: bool  # False: the only commit is dropped
    answered: tuple[int, ...]  # workers that go on after it
    before: tuple[int, ...] = ()  # the turns of this stretch before which its committers pulled the center; −1: earlier
    progress: Progress = NO_PROGRESS  # after it, in a chain
    keeps_result: bool = False  # whether a chain keeps what is evaluated after it
