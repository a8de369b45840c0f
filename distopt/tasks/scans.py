"""The operands of a traced `lax.scan`."""

from jax.extend.core import JaxprEqn


def count_scan_operands(equation: JaxprEqn) -> tuple[int, int]:
    """Return how many operands are constants and how many are carried; the scanned arrays follow these."""
    constants, carried, _ = equation.params["ft_in"].unpack()
    return len(constants), len(carried)
