"""Deprecated: use `distopt.runs.results`."""

from distopt import compat

__getattr__ = compat.old_names(__name__)
