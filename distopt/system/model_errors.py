"""Errors of a user's model within a compiled program. JAX passes on only their text, so that holds the traceback."""

import os
import re
import traceback
from pathlib import Path

from distopt.errors import is_lack_of_memory
from distopt.system.late_changes import CounterRead, LateChangeError, spell_changes

PACKAGE = f"{Path(__file__).parents[1]}{os.sep}"
BEGIN, END = "<model error>", "</model error>"
RAISED = "the model raised an error"
FRAMES = 12  # the innermost ones, so that the message is printed whole
LESS_MEMORY = (
    "To need less memory, set a smaller micro_batch_size or batch_size, or give each process a GPU of its own "
    "(processes, launcher.gpus_per_actor). With adapter.device=cpu the run can resume from its last checkpoint."
)


def wrap_error(error: BaseException) -> RuntimeError:
    """Return an error whose text has the traceback of another, without the frames of distopt and of module calls."""
    frames = [
        frame
        for frame in traceback.extract_tb(error.__traceback__)
        if not frame.filename.startswith(PACKAGE) and frame.name not in ("_call_impl", "_wrapped_call_impl")
    ]
    lines = ["Traceback (most recent call last):"] if frames else []
    for frame in frames[-FRAMES:]:
        lines.append(f'  File "{frame.filename}", line {frame.lineno}, in {frame.name}')
        lines += [f"    {frame.line}"] if frame.line else []
    lines.append("".join(traceback.format_exception_only(error)).rstrip())
    if isinstance(error, LateChangeError | CounterRead):
        lines.append(spell_changes(error.changes))
    text = "\n".join([*lines, LESS_MEMORY] if is_lack_of_memory(lines[-1]) else lines)
    return RuntimeError(f"{BEGIN}{text}{END}")


def describe_error(error: BaseException) -> str | None:
    """Return the message for an error that `wrap_error` has caused, in this process or another; else None."""
    texts = re.findall(f"{BEGIN}(.*?){END}", str(error), re.DOTALL)
    return f"{RAISED}:\n{texts[-1]}" if texts else None


def is_interrupt(error: BaseException) -> bool:
    """Return whether an error stands for a Ctrl-C while the model ran."""
    return f"{KeyboardInterrupt.__name__}{END}" in str(error)
