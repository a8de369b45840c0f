"""How files get damaged, and what may come of reading them."""

import warnings
from collections.abc import Callable

from hypothesis import strategies as st

from distopt.errors import ConfigError, DistoptError

QUOTATIONS = 2  # of a user's text in a refusal: in the cause and in the remedy


@st.composite
def damaged(draw: st.DrawFn, good: bytes) -> bytes:
    """A good file with some bytes overwritten, a piece cut out or put in, or its end missing."""
    content = bytearray(good)
    for _ in range(draw(st.integers(1, 4))):
        place = draw(st.integers(0, max(0, len(content) - 1)))
        match draw(st.sampled_from(["overwrite", "insert", "remove", "truncate"])):
            case "overwrite":
                piece = draw(st.binary(min_size=1, max_size=8))
                content[place : place + len(piece)] = piece
            case "insert":
                content[place:place] = draw(st.binary(min_size=1, max_size=40))
            case "remove":
                del content[place : place + draw(st.integers(1, 40))]
            case "truncate":
                del content[place:]
    return bytes(content)


def read_or_refuse[Result](read: Callable[[], Result], given: str = "") -> Result | None:
    """Return what `read` returns, or None if it refuses in a way that a user can use.

    A refusal may quote the text that the user has `given`, whose own line breaks do not count.
    """
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # of libraries, about what they are about to refuse or to repair
            return read()
    except DistoptError as error:
        problems = error.problems if isinstance(error, ConfigError) else [str(error)]
    assert problems
    given_breaks = len(f"{given}.".splitlines()) - 1
    for problem in problems:
        assert problem.strip()
        assert len(problem.splitlines()) <= 3 + QUOTATIONS * given_breaks, problem
    return None
