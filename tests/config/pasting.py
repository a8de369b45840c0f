"""What a user's shell makes of a printed line."""

import os
import subprocess


def paste(line: str) -> list[str]:
    """Return the arguments that a program gets from a shell."""
    printed = subprocess.run(["bash", "-c", f"printf '%s\\0' {line}"], capture_output=True, check=True).stdout
    return [os.fsdecode(word) for word in printed.split(b"\0")[:-1]]
