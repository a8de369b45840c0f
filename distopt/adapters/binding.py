"""Which argument of a module's forward pass gets which field of a batch."""

import inspect
from collections.abc import Callable, Collection, Mapping
from typing import Any, NamedTuple

from distopt.errors import listed
from distopt.system.signatures import read_signature
from distopt.tasks.fields import TARGETS, Structure

WHOLE = ("batch", "sample", "samples", "example", "examples")  # names of an argument that takes all fields
ARGUMENTS = (*TARGETS, "tgt", "y_true")  # names of an argument that takes what is to be predicted
FUNCTION = "name a function `loss(model, batch)` with model.loss=FILE.py:loss"


class Binding(NamedTuple):
    """The keys or positions in a batch that a module is called with; None stands for the whole batch."""

    positional: tuple[Any, ...]
    named: Mapping[str, Any]

    def __str__(self) -> str:
        def part(key: Any) -> str:
            return "batch" if key is None else f"batch[{key!r}]"

        named = (name if name == key else f"{name}={part(key)}" for name, key in self.named.items())
        return f"model({', '.join([*map(part, self.positional), *named])})"

    def call(self, module: Callable[..., Any], batch: Any, **more: Any) -> Any:
        """Call a module with a batch."""
        positional = [batch if key is None else batch[key] for key in self.positional]
        return module(*positional, **{name: batch[key] for name, key in self.named.items()}, **more)

    def passes(self, key: Any) -> bool:
        """Return whether the module gets a field."""
        return bool({None, key} & {*self.positional, *self.named.values()})


def parameters(kind: type) -> list[inspect.Parameter]:
    """Return the parameters with which the modules of a class are called."""
    method = getattr(kind, "forward", None) if hasattr(kind, "state_dict") else None
    return [*read_signature(method or kind.__call__).parameters.values()][1:]


def find_label_argument(kind: type) -> str | None:
    """Return the argument with which the modules of a class may get their labels."""
    return next((each.name for each in parameters(kind)[1:] if each.name in ARGUMENTS), None)


def bound(kind: type, structure: Structure, supplied: Collection[str]) -> Binding:
    """Return how the modules of a class get a batch: a mapping by name, and a tuple by position.

    Args:
        kind: the class.
        structure: of a sample.
        supplied: names of arguments that get something else, such as `train`.

    Raises:
        LookupError: an argument has no field.
    """
    every = [each for each in parameters(kind) if each.name not in supplied]
    named = {each.name: each for each in every if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)}
    required = [name for name, each in named.items() if each.default is each.empty]
    keys: list[Any] = [*dict.fromkeys(each.path[0] if each.path else None for each in structure.fields)]
    targets = [each.path[0] for each in structure.fields if each.is_target and len(each.path) == 1]
    target = next((name for name in named if name in ARGUMENTS), None)
    if len(required) == 1 and required[0] in WHOLE and required[0] not in keys:
        return Binding((None,), {})
    takes_all = any(each.kind is each.VAR_KEYWORD for each in every)
    if isinstance(keys[0], str) and (named.keys() & ({*keys} - {*targets}) or (takes_all and not named)):
        plural = {key: "labels" for key in targets if key in ("label", "label_ids") and "labels" not in keys}
        names = {plural.get(key, key) if key not in named and "labels" in named else key: key for key in keys}
        found = Binding((), {name: key for name, key in names.items() if name in named or takes_all})
    elif isinstance(keys[0], str) and len({*keys} - {*targets[:1]}) > 1:
        found = Binding((None,) * (len(required) == 1), {})
    else:
        keys.sort(key=lambda key: key in targets)
        skips = target is not None and 1 < len(keys) <= [*named].index(target)
        last = {str(target): keys.pop()} if skips else {}
        most = len(required) if targets and not target else len(named)
        found = Binding((*keys[: max(1, most) if named else None],), last)
    given = [*[*named][: len(found.positional)], *found.named]
    if missing := [name for name in required if name not in given] or ([] if given else [*named][:1]):
        raise LookupError(
            f"it is called with {listed(missing)}, and sample 0 has only {listed(it.name for it in structure.fields)}; "
            f"add or rename that field, or {FUNCTION}"
        )
    return found
