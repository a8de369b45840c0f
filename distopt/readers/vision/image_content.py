"""Checks that images still have content after they are decoded to 8 bits per channel."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np

from distopt.datasets.mapped import Rowed
from distopt.datasets.transforms.processor import BRIGHTEST
from distopt.readers.transforms.pictures import PixelRange, exceeds_8_bits, open_upright

SAMPLED = 200  # decoded images that are examined
RARE = 0.05  # share of the images that may be blank or clipped without a warning
BLANK = 1  # levels by which the pixels of one colour may differ
FAINT = 16  # levels that the upper byte of a 12-bit image has
MARGIN = 0.25  # share of a range by which values may exceed it without a warning


def describe_lost_content(pixels: Rowed, paths: Sequence[Path]) -> str | None:
    """Return what is wrong if images are blank after decoding, although their files are not.

    Of more than 8 bits, some may be mere background, so these count only if they are most.
    """
    rows, contrasts = _measure_contrasts(pixels)
    transparent, deep = [], []
    for path in [paths[row] for row in rows[contrasts <= BLANK]]:
        image = open_upright(path)
        if "A" in image.getbands() and np.ptp(np.asarray(image.getchannel("A"))) > BLANK:
            transparent.append(path)
        elif exceeds_8_bits(image) and len(np.unique(np.asarray(image))) > 1:
            deep.append(path)
    for lost, share, cause in ((transparent, RARE, "without their transparency"), (deep, 0.5, "in 8 bits")):
        if len(lost) > share * len(rows):
            return f"{len(lost) / len(rows):.0%} of the images are blank {cause}, such as {lost[0]}"
    return None


def _measure_contrasts(pixels: Rowed) -> tuple[np.ndarray, np.ndarray]:
    """Return some rows, and for each the most levels by which its pixels differ in a channel."""
    rows = np.sort(np.random.default_rng(0).permutation(len(pixels))[:SAMPLED])
    return rows, np.array([np.ptp(pixels[row : row + 1][0], axis=(0, 1)).max() for row in rows])


def describe_blank_images(pixels: Rowed, paths: Sequence[Path]) -> str | None:
    """Return what is wrong if some decoded images are of one colour, or most are nearly so."""
    rows, contrasts = _measure_contrasts(pixels)
    blank, faint = contrasts <= BLANK, contrasts < FAINT
    example = paths[rows[contrasts.argmin()]]
    if blank.mean() > RARE:
        return f"{blank.mean():.0%} of the images are blank after decoding, such as {example}"
    if faint.mean() > 0.5:
        return f"{faint.mean():.0%} of the images are nearly blank after decoding, such as {example}"
    return None


def describe_range_mismatch(quantiles: np.ndarray, pixel_range: PixelRange) -> str | None:
    """Return what is wrong if a range clips images, or is so wide that few levels are left of them.

    Args:
        quantiles: a row of `pictures.compute_quantiles` for each image of more than 8 bits.
        pixel_range: by which they are scaled.
    """
    if not len(quantiles):
        return None
    black, white = pixel_range
    minima, lower_quartiles, upper_quartiles, maxima = quantiles.T
    scaling = f"pixel values are scaled from the range {black:g} to {white:g}"
    excess = np.maximum(black - minima, maxima - white)
    if np.mean(excess > MARGIN * (white - black)) > RARE:
        return f"{scaling}, which clips these images of {minima.min():g} to {maxima.max():g}"
    typical_span = 2 * np.median(upper_quartiles - lower_quartiles)
    if typical_span * BRIGHTEST < FAINT * (white - black):
        return f"{scaling}, which leaves most images nearly blank, as their values span only about {typical_span:g}"
    return None
