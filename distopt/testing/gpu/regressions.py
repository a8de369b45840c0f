"""Releases of jaxlib that compute correctly on NVIDIA GPUs, but slowly."""

SLOW_SCATTER = ("0.10.2", "0.11.0")  # https://github.com/jax-ml/jax/issues/38806
LLVM_OPTION = "-nvptx-allow-ftz-atomics"
NATIVE_ATOMICS = f"--xla_backend_extra_options={LLVM_OPTION}"


def list_regressions(jaxlib: str | None, xla_flags: str) -> list[str]:
    """Return a warning with its remedy for each known regression of a version, given the variable XLA_FLAGS."""
    if jaxlib not in SLOW_SCATTER or LLVM_OPTION in xla_flags:
        return []
    return [
        f"jaxlib {jaxlib} has a regression on NVIDIA GPUs: float32 scatter-adds, such as an embedding's gradient, are "
        f"reportedly hundreds of times slower where indices repeat; set XLA_FLAGS={NATIVE_ATOMICS} on every node, or "
        "install jax 0.12.0.1 or later, which needs Python 3.12"
    ]
