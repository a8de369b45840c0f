"""The axis labels and captions that the figures of a tuning share."""

import math
from collections.abc import Sequence

from distopt.analysis.comparison.experiment import describe_group
from distopt.analysis.comparison.grouping import Configuration, Group
from distopt.analysis.goal import Goal
from distopt.analysis.labels import Label
from distopt.analysis.tuning.result import TuningResult
from distopt.report.figures.literal import Figure
from distopt.report.figures.options import current
from distopt.report.figures.style import add_caption, name_axis
from distopt.schema import GROUPS
from distopt.schema.costs import TIME
from distopt.schema.titles import title_axis


def name_goal(goal: Goal) -> str:
    """Return the label of the axis with the tuned result."""
    if goal.target is None:
        return name_axis(goal.reported, goal.metric.name)
    cost = current().names.find_cost(goal.axis)
    label = f"{cost.noun} to {goal.measure.replace('_', ' ')} {goal.target:.15g}"
    return name_axis(f"{label} (s)" if goal.axis == TIME else label, goal.axis)


def name_key(key: str) -> str:
    """Return the label of a setting's axis."""
    return name_axis(title_axis(key), key)


def name_value(key: str, value: str) -> str:
    """Return the label of a tick on that axis: the title of a choice, or else the value."""
    names, label = current().names, Label("", {key: value})
    return names.name_heading(label) if key in GROUPS or label in names.labels else names.files.get(value, value)


def describe_bars(tuning: TuningResult) -> str:
    """Return what the results and their intervals rest on."""
    places = [place for record in tuning.records for place in record.standings.places]
    if all(math.isnan(place.estimate.interval.low) for place in places):
        return tuning.units
    of_setting = " of the chosen setting" if all(record.repetitions == 1 for record in tuning.records) else ""
    return f"bars: 95 % intervals{of_setting} over {tuning.units}"


def add_tuning_caption(
    figure: Figure, tuning: TuningResult, configurations: Sequence[Configuration], *notes: str
) -> None:
    """Write the experiment of a tuning and some notes below a figure; of the `configurations` only its own count."""
    own = tuple(each for each in configurations if any(each.record is record for record in tuning.records))
    experiment = describe_group(Group(own, {}, tuning=tuning), current().names.name_in_sentence)
    add_caption(figure, [], " · ".join([experiment, *notes]))
