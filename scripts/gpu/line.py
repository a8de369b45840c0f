"""What the checks of a GPU print."""

from typing import NamedTuple


class Line(NamedTuple):
    """One line of the table."""

    what: str
    value: float
    unit: str
    target: str
    detail: str

    @property
    def row(self) -> str:
        """Return the line as a row of the printed table."""
        return f"{self.what:<58} {self.value:>8.3g} {self.unit:<8} {self.target:<10} {self.detail}"
