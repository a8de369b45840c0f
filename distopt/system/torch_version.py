"""Whether PyTorch is recent enough. The bound of the extra `torch` does not apply to one that was installed before."""

import re
import sys
from importlib import import_module, metadata

from distopt.errors import advise_installing

OLDEST = (2, 16)


def describe_outdated_torch() -> str | None:
    """Return the problem and its remedy if the installed PyTorch is too old for models; None if it suits."""
    version = str(import_module("torch").__version__) if "torch" in sys.modules else metadata.version("torch")
    if tuple(map(int, re.findall(r"\d+", version)[:2])) >= OLDEST:
        return None
    return (
        f"needs PyTorch {OLDEST[0]}.{OLDEST[1]} or newer, and {version} is installed; "
        f"{advise_installing('torch')}, in a new environment if other packages need the old one"
    )
