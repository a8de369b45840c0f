"""The signatures of callables whose annotations may name what only a type checker imports."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import Any


def read_signature(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a signature in which an annotation with an undefined name is a `ForwardRef`."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
