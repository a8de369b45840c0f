"""What a run asks of its cluster."""

from typing import NamedTuple

LEAST_BYTES = 200 * 2**20  # of an object store


class Needs(NamedTuple):
    """What a run asks of its cluster."""

    address: str | None
    log: bool
    store: int  # bytes of a local cluster's object store
    gpus: tuple[str, ...] = ()  # of a local cluster, by name; none: those that Ray counts

    def covers(self, other: "Needs") -> bool:
        """Return whether a cluster that meets these needs meets others too."""
        return self._replace(store=other.store) == other and self.store >= other.store
