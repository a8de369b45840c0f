"""Reading overrides: from the words of a command line to what Hydra's grammar makes of them."""

import math
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from distopt.config.quoting import in_grammar, parsed
from distopt.errors import ConfigError
from distopt.schema.spelling import quoted
from distopt.system.files.untrusted import reason

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override

_PASTED_SPACE = re.compile(r"\xa0(?=\+*[\w.@]+=)")  # a no-break space before an override, as a web page may have it


def words(overrides: Any) -> list[str]:
    """Return overrides as a list; one text may hold several of them, separated by spaces as in a shell.

    Raises:
        ConfigError: they are no texts.
    """
    if isinstance(overrides, str):
        try:
            return shlex.split(_PASTED_SPACE.sub(" ", overrides))
        except ValueError as error:
            raise ConfigError(f"{overrides}: cannot be split into overrides ({reason(error)})") from None
    found = list(overrides) if isinstance(overrides, Iterable) and not isinstance(overrides, bytes) else [overrides]
    for word in found:
        if not isinstance(word, str):
            raise ConfigError(f"{word!r} is no override; give texts such as ['optimizer=agn', 'workers=8']")
    return found


def parse(overrides: Sequence[str]) -> list["Override"]:
    """Parse overrides by Hydra's grammar; paths and names need no quotes, see `distopt.config.quoting`.

    Raises:
        ConfigError: an override that does not follow the grammar.
    """
    found: list[Override] = []
    for word in in_grammar(overrides):
        if re.search(r"[\ud800-\udfff]", word):  # as Python hands on such bytes; no configuration file can hold them
            raise ConfigError(f"{word}: is not UTF-8; use another name, or a link to the file")
        if isinstance(override := parsed(word), str):
            raise ConfigError(
                f"{word}: cannot be parsed ({override}); write KEY=VALUE, a list in quotes: 'KEY=[1, 2]', "
                "text that looks like a list or a sweep in two pairs: 'KEY=\"VALUE\"'"
            )
        found.append(_in_decimals(override) if override.is_range_sweep() else override)
    return found


def swept(override: "Override") -> Iterator[str]:
    """Yield the values of a sweep as overrides have them; `choice(...)` has dropped quotes that some of them need."""
    from hydra.core.override_parser.types import Transformer

    for value in override.sweep_iterator():
        word = Transformer.str(value)
        yield quoted(value) if isinstance(value, str) and isinstance(parsed(f"key={word}"), str) else word


def _in_decimals(override: "Override") -> "Override":
    """Return a range that counts with its numbers as they were written: three steps of 0.1 are 0.3."""
    sweep: Any = override.value()
    numbers = {name: getattr(sweep, name) for name in ("start", "stop", "step")}
    if not sweep.step or any(isinstance(each, float) and not math.isfinite(each) for each in numbers.values()):
        raise ConfigError(f"{override.input_line}: write range(START,STOP,STEP) with finite numbers, STEP not 0")
    exact = {name: Decimal(repr(each)) for name, each in numbers.items() if isinstance(each, float)}
    return replace(override, _value=replace(sweep, **exact))
