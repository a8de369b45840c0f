"""Deprecated: use `distopt.adapters.linen`."""

from distopt import compat

__getattr__ = compat.old_names(__name__)
