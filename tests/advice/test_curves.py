"""What learning curves answer."""

from distopt.advice.curves import LearningCurve, choose_easier_targets


def test_easier_targets_are_values_of_the_median_run_that_has_points():
    def fall(seed, pace, halfway):
        return LearningCurve(seed, [0, pace, 2 * pace], [9.0, halfway, 1.0])

    curves = [fall(0, 30, 5.0), LearningCurve(1, [], []), fall(2, 10, 3.0), fall(3, 20, 4.0)]
    assert choose_easier_targets(curves, 1.0, "lower") == [4.0]
    assert choose_easier_targets(curves[1:2], 1.0, "lower") == []
