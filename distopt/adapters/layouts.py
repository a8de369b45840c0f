"""The layout in which a module gets its samples: unchanged, flattened, or with a channel axis added or moved.

`channels` is the setting `adapter.channels` throughout.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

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
    reshaped = [FLAT, LEADING] if pytorch else [FLAT, TRAILING, LEADING]
    guessed = [opposite] if channels == "auto" else []
    return [*preferred, *reshaped, *guessed]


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


def misreads_channels(shape: tuple[int, ...], channels: str | None, convolved: int | None) -> bool:
    """Return whether a convolution clearly takes another axis for the channels, as layers that infer their sizes do."""
    return (
        channels is not None and channel_axis(shape, channels) is not None and bool(doubts(shape, channels, convolved))
    )


def require_outputs(shape: tuple[int, ...], batch_shape: Sequence[int], classes: int, kind: str) -> None:
    """Raise ValueError unless outputs have a logit for each class and sample, or for each position of a text."""
    rows = batch_shape if kind == "tokens" else batch_shape[:1]
    if shape != (*rows, classes):
        raise ValueError(f"outputs {shape} instead of {(*rows, classes)}")


def explain_misfit(shape: tuple[int, ...], classes: int, kind: str, problems: Mapping[str, str]) -> str:
    """Return the error message for a module that takes no layout, given what went wrong in each."""
    first_layouts: dict[str, str] = {}
    for layout, problem in problems.items():
        first_layouts.setdefault(problem, layout)
    tried = [f"given {layout}: {problem}" for problem, layout in first_layouts.items()]
    outputs = "1 or 2" if kind == "classes" and classes == 2 else classes
    remedy = "set the sizes of its first and last layer, as with model.NAME=VALUE"
    if kind == "tokens":
        remedy = "check its vocabulary and dataset.context"
    causes = "; ".join(tried[:SHOWN])
    return f"it does not map samples to {outputs} outputs each (x holds samples of {shape}; {causes}); {remedy}"
