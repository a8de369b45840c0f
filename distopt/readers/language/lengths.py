"""The length of samples that are padded to the longest one, such as the texts of a classifier."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from distopt.datasets.spec import DataSpec
from distopt.datasets.transforms.tokenizer import LONGEST, Tokenizer
from distopt.errors import DataError

USUAL = 99  # per cent of the samples, which are no outliers
EXCESS = 2  # the factor by which outliers may lengthen all samples, beyond `LONGEST`


def find_limit(spec: DataSpec[Any], tokenizer: Tokenizer) -> int:
    """Return the tokens to which a sample is truncated: without a number in `dataset.context`, the model's limit."""
    return tokenizer.context if spec.is_context_auto else int(spec.context)


def choose_length(lengths: Sequence[int], spec: DataSpec[Any]) -> int:
    """Return the length of all samples, given that of each after truncation.

    Raises:
        DataError: unasked, a few samples would multiply the time and memory of every step.
    """
    longest = max(lengths, default=1)
    usual = max(LONGEST, int(np.percentile(lengths or [1], USUAL, method="lower")))
    if spec.is_context_auto and longest > EXCESS * usual:
        outliers = sum(length > usual for length in lengths)
        raise DataError(
            f"dataset.context=auto: all samples of {spec.file.path} would be padded to {longest:,} tokens, although "
            f"only {outliers:,} of {len(lengths):,} have over {usual:,}; set dataset.context={usual} to truncate "
            f"those, or dataset.context={longest} to read them whole, with slower steps that need more memory"
        )
    return longest
