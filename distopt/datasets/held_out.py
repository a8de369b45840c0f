"""The held-out samples in two parts: one on which settings are chosen, one on which the chosen ones are reported."""

import numpy as np

from distopt.datasets.dataset import Dataset, length, scattered, stratified, take
from distopt.errors import DataError
from distopt.schema.run import HELD_OUT


def divided(data: Dataset, part: str | None) -> Dataset:
    """Return the data set with one part of its held-out samples; with all of them if `part` is None.

    Each part has about half of every class, or of every user's text; of one long text one has the first half, the other
    one the second; of other data both have samples from everywhere.
    The division depends on the data alone. Data that hold nothing out stay whole.

    Raises:
        DataError: one sample cannot be divided.
    """
    size = length(data.validation)
    if part is None or not size:
        return data
    if data.kind == "classes":
        first, second = stratified(data.validation[1][:], 0.5)
    elif data.kind == "tokens" and data.validation_keys is not None and len({*data.validation_keys}) <= size / 2:
        first, second = stratified(data.validation_keys + 1, 0.5)
    elif data.kind == "tokens" and data.encoding.chat_template is None:
        first, second = np.split(np.arange(size), [size - size // 2])
    else:
        first, second = scattered(np.arange(size), 0.5)
    if not len(second):
        raise DataError(f"held_out={part}: {data.name} holds out {size} sample, too few for two parts")
    rows, keys = (first, second)[HELD_OUT.index(part)], data.validation_keys
    return data._replace(validation=take(data.validation, rows), validation_keys=None if keys is None else keys[rows])
