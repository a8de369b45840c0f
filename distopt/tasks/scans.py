"""The operands of a traced `lax.scan`, which releases of JAX describe differently."""

from jax.extend.core import JaxprEqn


def count_scan_operands(equation: JaxprEqn) -> tuple[int, int]:
    """Return how many operands are constants and how many are carried; the scanned arrays follow these."""
    if "num_consts" in equation.params:  # JAX 0.10
        return equation.params["num_consts"], equation.params["num_carry"]
    constants, carried, _ = equation.params["ft_in"].unpack()
    return len(constants), len(carried)
