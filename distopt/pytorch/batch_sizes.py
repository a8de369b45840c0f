"""For which batch sizes a graph holds. It is exported with two samples, and a module may treat more otherwise."""

from collections.abc import Iterable
from typing import Any, NamedTuple

LARGEST = 2**16 - 1  # up to which a graph must hold; beyond, PyTorch's own limits on kernels begin


class Limit(NamedTuple):
    """The smallest batch size at which a line of a module takes another path than its graph."""

    size: int
    line: str

    @property
    def cause(self) -> str:
        """The difference in words."""
        return f"it treats a batch of {self.size} samples unlike smaller ones{self.line}"


def limits(conditions: Iterable[tuple[Any, str]], sizes: list[Any], least: int = 3) -> list[Limit]:
    """Return where each of some conditions first fails, in ascending order.

    Args:
        conditions: SymPy expressions, each with its line.
        sizes: the symbolic sizes of the fields of a batch, which are all equal.
        least: the first size to try.
    """
    size, found = sizes[0]._expr, []
    equal = {each._expr: size for each in sizes}
    for condition, line in {condition.xreplace(equal): line for condition, line in reversed([*conditions])}.items():
        if condition.free_symbols <= {size}:
            numbers = {abs(int(atom)) for atom in condition.atoms() if atom.is_Integer} - {0}
            bounds = {a // b + more for a in numbers for b in {1, *numbers} for more in (0, 1)}
            tried = sorted(n for n in {*range(130), *(2**n for n in range(16)), *bounds} if least <= n <= LARGEST)
            if first := next((n for n in tried if not condition.subs(size, n)), None):
                found.append(Limit(first, line))
    return sorted(found)
