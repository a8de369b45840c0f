"""What an update function promises about itself, attached to the function, so that no wrapper inherits it unawares."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import optax


@dataclass(frozen=True)
class Declared:
    """The update of a server rule or an optax transformation; see `ServerRule.declare`. None: undeclared."""

    update: Callable[..., Any]
    mean_only: bool | None = None
    elementwise: bool | None = None
    per_client: bool | None = None

    def __call__(self, *given: Any, **named: Any) -> Any:
        """Call the update."""
        return self.update(*given, **named)


def declared(update: Callable[..., Any]) -> Declared:
    """Return the declarations of an update."""
    return update if isinstance(update, Declared) else Declared(update)


def elementwise(tx: optax.GradientTransformation, holds: bool | None = True) -> optax.GradientTransformation:
    """Return a transformation with the declaration whether it treats every parameter by itself."""
    return tx._replace(update=Declared(tx.update, elementwise=holds))


def is_elementwise(tx: optax.GradientTransformation) -> bool | None:
    """Return whether a transformation is declared to treat every parameter by itself."""
    return declared(tx.update).elementwise
