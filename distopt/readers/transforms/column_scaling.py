"""The standardization of a table's features."""

from typing import Self

import numpy as np

from distopt.datasets.dataset import Dataset
from distopt.datasets.encoding import FAR
from distopt.datasets.mapped import extent, moments
from distopt.datasets.transforms.base import Fitting
from distopt.datasets.transforms.scaling import Standardizer
from distopt.errors import listed
from distopt.readers.transforms.columns import NAMED, ColumnEncoder, are_equal_but_for_rounding


class ColumnStandardizer(Standardizer):
    """Gives a table's features mean 0 and standard deviation 1 over the training part; a constant one becomes 0.

    Indicators, such as one-hot features, stay 0 and 1: divided by its standard deviation, a category of one row in
    4,000 would be 63, and make SGD diverge.
    """

    @classmethod
    def fit(cls, data: Dataset, fitting: Fitting) -> Self:
        spec, source, notes, cells = fitting
        encoder = ColumnEncoder.restore(data.encoding)
        assert encoder is not None
        names = np.array(encoder.features)

        mean, std = moments(data.train[0])
        is_indicator = encoder.find_indicators(cells)
        mean[is_indicator] = 0
        std[is_indicator] = 1
        least, most = extent(data.train[0])
        is_constant = are_equal_but_for_rounding(least, most, len(data.train[0]))
        mean[is_constant] = least[is_constant]
        std[is_constant] = np.inf  # so it is 0 in new samples too: nothing was learnt of it

        unfitted_means = {file.key: moments(data.validation[0])[0] for file in spec.files[1:]}
        if source.has_columns(cells.columns) and (inherited := cls.restore(source.encoding)):
            unfitted_means[spec.file.key] = mean
            mean, std = inherited.mean, inherited.std
            if len(unused := names[np.isinf(std) & ~is_constant]):
                cause = f"{listed(unused, NAMED)} did not vary in its data, and so stays 0"
                notes.warn(f"{source.setting}: {cause}; to learn from it, set refit_preprocessing=true")
        for key, unfitted_mean in unfitted_means.items():
            if len(shifted := names[np.abs(unfitted_mean - mean) > FAR * std]):
                cause = f"the mean of {listed(shifted, NAMED)} is over {FAR} standard deviations from that in training"
                notes.warn(f"dataset.{key}: {cause}; check the unit, dataset.decimal and dataset.na_values")
        return cls(mean, std, is_relative=True)
