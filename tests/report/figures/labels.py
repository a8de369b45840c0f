"""A law for every figure that any test draws or saves."""


def read_labels(axis):
    """Return the different labels within the range of an axis."""
    low, high = sorted(axis.get_view_interval())
    ticks = axis.get_majorticklocs()
    labels = axis.get_major_formatter().format_ticks(ticks)
    return list(dict.fromkeys(text for tick, text in zip(ticks, labels, strict=True) if text and low <= tick <= high))


def require_three_labels(figure):
    for panel in figure.axes:
        for axes in (panel, *panel.child_axes):
            for axis in (axes.xaxis, axes.yaxis):
                if axis.get_scale().endswith("log") and len(labels := read_labels(axis)) < 3:
                    raise AssertionError(f"the logarithmic axis {axis.get_label_text()!r} has only {labels}")
