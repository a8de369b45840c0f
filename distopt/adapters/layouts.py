"""The layout in which a module gets its samples: unchanged, flattened, or with a channel axis added or moved.

`channels` is the setting `adapter.channels` throughout.
"""

from collections.abc import Callable
from typing import Any, TypeVar

from distopt import plugins
from distopt.plugins.process_group import refuse_process_group
from distopt.system.files.untrusted import reason

Fitted = TypeVar("Fitted")
SAME, FLAT, LEADING, TRAILING = "x", "x.reshape(len(x), -1)", "x[:, None]", "x[..., None]"
TO_FIRST, TO_LAST = "np.moveaxis(x, -1, 1)", "np.moveaxis(x, 1, -1)"
#: by the NumPy expression that users are shown, the function of a batch and its library (`jax.numpy` or `torch`)
LAYOUTS: dict[str, Callable[[Any, Any], Any]] = {
    SAME: lambda x, xp: x,
    FLAT: lambda x, xp: x.reshape(x.shape[0], -1),
    LEADING: lambda x, xp: x[:, None],
    TRAILING: lambda x, xp: x[..., None],
    TO_FIRST: lambda x, xp: xp.moveaxis(x, -1, 1),
    TO_LAST: lambda x, xp: xp.moveaxis(x, 1, -1),
}
COLORS = 4  # channels of an ordinary image, at most
SHOWN = 3  # failed layouts in a message


def channel_axis(shape: tuple[int, ...], channels: str | None) -> int | None:
    """Return the channel axis of an image, 0 or -1; None if samples are no images, or their shape leaves it open."""
    if len(shape) != 3:
        return None
    if channels != "auto":
        return 0 if channels == "first" else -1
    first, middle, last = shape
    evidence = (first <= COLORS) - (last <= COLORS) + (middle == last) - (first == middle)
    return None if not evidence else 0 if evidence > 0 else -1


def channel_count(shape: tuple[int, ...], channels: str | None) -> int:
    """Return the number of channels of a sample; in doubt, the shorter of its outer axes."""
    if len(shape) != 3:
        return 1
    return min(shape[0], shape[-1]) if (axis := channel_axis(shape, channels)) is None else shape[axis]


def candidates(shape: tuple[int, ...], channels: str | None, *, pytorch: bool) -> list[str]:
    """Return the layouts to try, in order. Only images known to be channels-last are moved without need."""
    if len(shape) != 3 or channels is None:
        first = TO_FIRST if len(shape) == 3 else SAME
        return [first, FLAT, LEADING, SAME] if pytorch else [SAME, FLAT, TRAILING, LEADING, TO_FIRST]
    moved, opposite = (TO_LAST, TO_FIRST) if channel_axis(shape, channels) == 0 else (TO_FIRST, TO_LAST)
    preferred = [moved, SAME] if pytorch and channels == "last" else [SAME, moved]
    return [*preferred, FLAT, *[TRAILING] * (not pytorch), LEADING, *[opposite] * (channels == "auto")]


def doubts(shape: tuple[int, ...], channels: str | None, convolved: int | None) -> list[str]:
    """Return a warning unless the `convolved` input channels of a model's first convolution are clearly the images'."""
    if len(shape) != 3 or convolved not in shape:
        return []
    if (axis := channel_axis(shape, channels or "auto")) is not None and shape[axis] == convolved:
        return []
    return [
        f"adapter.channels={channels or 'null'}: the model takes samples of shape {shape} for images with {convolved} "
        "channels; say where their channels are with adapter.channels=first or adapter.channels=last"
    ]


def chosen(
    attempt: Callable[[str], tuple[Fitted, int | None]], names: list[str], shape: tuple[int, ...], channels: str | None
) -> tuple[Fitted, str, list[str]]:
    """Return a model in the first layout that it can take, that layout, and warnings.

    Layers that infer their sizes accept an image's width as its channels, so such a layout is the last resort.

    Args:
        attempt: returns the model in a layout, and the input channels of its first 2-D convolution; may raise anything.
        names: of the layouts.
        shape: of one sample.
        channels: see above.

    Raises:
        ValueError: what went wrong in the first few.
    """
    problems, doubtful = dict[str, str](), []
    for name in dict.fromkeys(names):
        try:
            model, convolved = attempt(name)
        except Exception as error:  # code of others may fail in any way
            refuse_process_group(error)
            problems.setdefault(reason(error) + plugins.line_of(error), name)
            continue
        warnings = doubts(shape, channels, convolved)
        if not warnings or channels is None or channel_axis(shape, channels) is None:
            return model, name, warnings
        doubtful.append((model, name, warnings))
    if doubtful:
        return doubtful[0]
    raise ValueError("; ".join(f"given {name}: {problem}" for problem, name in [*problems.items()][:SHOWN]))


class UnsuitedError(ValueError):
    """A module does not map samples to one output per class."""


def unsuited(shape: tuple[int, ...], classes: int, kind: str, tried: Exception) -> ValueError:
    """Return the error for a module that takes no layout."""
    remedy = "set the sizes of its first and last layer, as with model.NAME=VALUE"
    remedy += ", or dataset.kind=labels for a single output" * (kind == "classes" and classes == 2)
    remedy = "check its vocabulary and dataset.context" if kind == "tokens" else remedy
    return UnsuitedError(
        f"it does not map samples to {classes} outputs each (x holds samples of {shape}; {tried}); {remedy}"
    )
