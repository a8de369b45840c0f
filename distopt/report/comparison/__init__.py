"""Tables over runs: groups of equal settings, intervals over seeds, a reference."""

from distopt import compat

__getattr__ = compat.old_names(__name__)
compare = compat.function_and_module(f"{__name__}.compare")
