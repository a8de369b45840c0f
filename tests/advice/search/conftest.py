import io
from contextlib import redirect_stderr, redirect_stdout

import pytest

from distopt.cli import main


@pytest.fixture(scope="session")
def command():
    """Runs a command line, and returns its exit code, stdout and stderr."""

    def run(*words):
        with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
            code = main([str(word) for word in words])
        return code, out.getvalue(), err.getvalue()

    return run
