"""Finds the line of the user's code that a refusal is about: ` (line 7 of model.py)`, or nothing within a library."""

import inspect
import sys
import traceback
from collections.abc import Callable
from functools import lru_cache
from typing import Any

from distopt import plugins

_named = lru_cache(maxsize=4096)(plugins.line_at)


def current() -> str:
    """Return the innermost line that is running."""
    for frame, line in traceback.walk_stack(inspect.currentframe()):
        if frame.f_globals.get("__name__") == "distopt.pytorch.modules":  # which has called the module
            break
        if found := _named(frame.f_code.co_filename, line):
            return found
    return ""


def of_frame(frame: Any) -> str:
    """Return the line of a traceback's entry."""
    return _named(frame.filename, frame.lineno) if isinstance(frame, traceback.FrameSummary) else ""


def changing(state: Callable[[], Any], call: Callable[[], Any]) -> str:
    """Step through a call, and return the first line after which some state is different."""
    before, last, found = state(), "", ""

    def step(frame: Any, event: str, _: Any) -> Any:
        nonlocal last, found
        if found or not (line := _named(frame.f_code.co_filename, frame.f_lineno)):
            return None
        found = last if state() != before else ""
        caller = frame.f_back
        last = _named(caller.f_code.co_filename, caller.f_lineno) or line if event == "return" else line
        return step

    debugger = sys.gettrace()
    sys.settrace(step)
    try:
        call()
    finally:
        sys.settrace(debugger)
    return found
