"""The values of environment variables that a command's settings use. What it prints has their expressions instead."""

import re
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, TextIO
from urllib.parse import quote

SHORTEST = 6  # characters of a value that can be a secret
LONGEST_WORD = 11  # letters up to which a value may be an ordinary word, such as the name of a split
NUMBER = re.compile(r"[-+]?\d{0,11}\.?\d{0,6}")

_expressions: dict[str, str] = {}  # by value
_scope: ExitStack | None = None


def replace_values(text: str, expressions: Mapping[str, str], *, spares_words: bool = False) -> str:
    """Return a text with expressions in place of their values. Numbers and very short values stay."""
    found = [value for value in expressions if len(value) >= SHORTEST and not NUMBER.fullmatch(value)]
    patterns = [r"\$\{[^}]*\}"]  # an expression stays as it is
    for value in sorted(found, key=len, reverse=True):
        if not (value.isalpha() and len(value) <= LONGEST_WORD):
            patterns.append(re.escape(value))
        elif not spares_words:
            patterns.append(rf"(?<![^\W\d]){value}(?![^\W\d])")
    return re.sub("|".join(patterns), lambda hit: expressions.get(hit[0], hit[0]), text) if patterns[1:] else text


def conceal(text: str) -> str:
    """Return a message without the secrets of this command."""
    return replace_values(text, _expressions)


def add_encodings(expressions: Mapping[str, str]) -> dict[str, str]:
    """Return the expressions also by their values as a URL has them."""
    return {quote(value, safe=""): expression for value, expression in expressions.items()} | dict(expressions)


def remember(expressions: Mapping[str, str]) -> None:
    """Conceal some values, each by its expression, until the block of `concealed` ends."""
    if _scope is None or not expressions:
        return
    if not _expressions:
        _scope.enter_context(redirect_stderr(_Filtered(sys.stderr, conceal)))
        _scope.enter_context(redirect_stdout(_Filtered(sys.stdout, _conceal_in_results)))
    _expressions.update(expressions)


@contextmanager
def concealed() -> Iterator[None]:
    """Keep what is remembered within a block out of all that it prints, and out of the exception that ends it."""
    global _scope
    if _scope is not None:
        yield
        return
    try:
        with ExitStack() as _scope:
            yield
    except Exception as error:
        _conceal_chain(error)
        raise
    finally:
        _scope = None
        _expressions.clear()


def _conceal_in_results(text: str) -> str:
    """Conceal all but words, which tables and captions may have for other reasons."""
    return replace_values(text, _expressions, spares_words=True)


def _conceal_chain(first: BaseException) -> None:
    """Conceal the texts of an exception and of its causes, from which a traceback takes their messages."""
    chain = [first] if _expressions else []
    for error in chain:
        chain += [cause for cause in (error.__cause__, error.__context__) if cause and cause not in chain]
        error.args = tuple(map(_conceal_value, error.args))
        for name in (*vars(error), "filename", "strerror", "msg"):
            with suppress(AttributeError):
                if (value := getattr(error, name)) is not None:
                    setattr(error, name, _conceal_value(value))


def _conceal_value(value: Any) -> Any:
    if type(value) is list:
        return [*map(_conceal_value, value)]
    return conceal(value) if isinstance(value, str) else value


class _Filtered:
    """A stream that changes every text before it writes it."""

    def __init__(self, stream: TextIO, change: Callable[[str], str]) -> None:
        self._stream, self._change = stream, change

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        self._stream.write(self._change(text))
        return len(text)

    def close(self) -> None:
        """Leave the stream open; a log handler may have kept this one."""
