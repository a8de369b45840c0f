"""What is installed on a node. Nodes with other versions would compute other numbers, or fail in ways hard to read.

`installed` goes to nodes by value, so that it also answers on those that have another distopt, or none.
"""

from collections.abc import Mapping


def installed(more: tuple[str, ...] = ()) -> dict[str, str]:
    """Return the versions of what computes a run on this node, and a hash of distopt's code; what is missing is `none`.

    Of `more` packages the build does not count, such as PyTorch's for CPUs.

    All it needs is imported inside, because nothing else of this module is sent along.
    """
    import hashlib
    import sys
    from importlib.metadata import PackageNotFoundError, version
    from importlib.util import find_spec
    from pathlib import Path

    found = {"Python": f"{sys.version_info[0]}.{sys.version_info[1]}"}
    for package in ("distopt", "jax", "jaxlib", "flax", "optax", "numpy", *more):
        try:
            found[package] = version(package).partition("+")[0] if package in more else version(package)
        except PackageNotFoundError:
            found[package] = "none"
    digest, spec = hashlib.sha256(), find_spec("distopt")
    for root in (spec.submodule_search_locations or []) if spec else []:
        for path in sorted(Path(root).rglob("*.py")):
            digest.update(str(path.relative_to(root)).encode() + path.read_bytes())
    return found | {"distopt's code": digest.hexdigest()[:8] if spec else "none"}


def describe_hardware() -> frozenset[str]:
    """Return the lines in which Linux names this node's processors, its NVIDIA GPUs and their driver."""
    from pathlib import Path

    driver = Path("/proc/driver/nvidia")
    files = [Path("/proc/cpuinfo"), *driver.glob("version"), *driver.glob("gpus/*/information")]
    lines = "\n".join(file.read_text() for file in files).splitlines()
    return frozenset(line for line in lines if line.startswith(("model name", "NVRM version", "Model:")))


def difference(here: Mapping[str, str], there: Mapping[str, str]) -> str | None:
    """Return in which versions a node differs from the driver; None: in none."""
    words = [f"{name} {there.get(name, 'none')} instead of {own}" for name, own in here.items()]
    other = [text for text, (name, own) in zip(words, here.items(), strict=True) if there.get(name, "none") != own]
    return ", ".join(other) or None
