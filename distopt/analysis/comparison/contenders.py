"""Who competes, in a tuning and in a sweep alike.

A *contender* is an optimizer with its choices of the other groups, as in `synchronous compression=topk`. Its other
settings are hyperparameters, of which the best count.
"""

from collections.abc import Mapping, Sequence

from distopt.analysis.labels import Label
from distopt.schema.choices import read_default_choices
from distopt.schema.overrides import Overrides
from distopt.settings import TUNED

Settings = Mapping[str, str]
OPTIMIZER = "optimizer.name"
LEARNING_RATE = "local.learning_rate"
WEIGHTING = "clients.weighting"  # part of a method, since federated ones bring their own
CODE = "code"  # the version of distopt and of the user's files, where a comparison has several
RELEASE = "release"  # of distopt; it is text, although it looks like a number
#: the groups that make up a method. An attack belongs to the workload: no sweep is won by choosing none.
METHOD_GROUPS = tuple(group for group in TUNED if group != "attack")
CHOICES = tuple(f"{group}.name" for group in METHOD_GROUPS)
#: the choices that optimizers bring, each with the value of those that have no use for it
PRESETS = {"local.name": "own", "topology.name": "none"}


def label_contenders(contenders: Sequence[Overrides]) -> list[Label]:
    """Return what sets the choices of each contender apart from those of the others, its optimizer at least."""
    shared = contenders[0].intersect(*contenders)
    labels = []
    for choices in contenders:
        distinct = choices.filter(lambda key: key == "optimizer" or key not in shared)
        labels.append(Label.from_overrides(distinct))
    return labels


def is_method_setting(key: str) -> bool:
    """Return whether a setting belongs to the method, and not to the workload."""
    return key in (CODE, RELEASE, WEIGHTING) or key.partition(".")[0] in METHOD_GROUPS


def name_contenders(configurations: Sequence[Settings]) -> list[Label]:
    """Return the contender of each configuration, given its settings.

    A choice that follows from the optimizer, as that of a preset does, is named if another optimizer has another one.
    Each release of an optimizer is a contender of its own.
    """
    optimizers = {settings[OPTIMIZER] for settings in configurations}
    swept = [
        key
        for key in (*CHOICES, RELEASE)
        if len({(settings[OPTIMIZER], settings.get(key)) for settings in configurations}) > len(optimizers)
        or (key in PRESETS and len({settings.get(key) for settings in configurations} - {None, PRESETS[key]}) > 1)
    ]
    contenders = []
    for settings in configurations:
        choices = {key.removesuffix(".name"): settings[key] for key in (OPTIMIZER, *swept) if key in settings}
        if choices.get("topology") == "none":  # all that an optimizer with a server can have
            del choices["topology"]
        contenders.append(Overrides(choices))
    return label_contenders(contenders)


def name_rivals(configurations: Sequence[Settings], labels: Sequence[Label]) -> list[Label]:
    """Return the name under which each configuration races: its contender, unless there is only one optimizer.

    All variants of an only optimizer race each other, each at its best learning rate. If nothing else of the method
    varies, the learning rates race; if nothing of it does, see `contests.pool_sweeps`.

    Args:
        configurations: the settings of each.
        labels: with the settings in which each differs from others.
    """
    workloads = {label.omit_settings(list_method_keys([label])) for label in labels}
    if len({label.optimizer for label in labels}) > 1 or len(workloads) == len(labels):  # or they never meet
        return name_contenders(configurations)
    keys = list_method_keys(labels)
    keys = keys - {LEARNING_RATE} or keys
    return [label.omit_settings(label.settings.keys() - keys) for label in labels]


def list_method_keys(labels: Sequence[Label]) -> set[str]:
    """Return the keys of the method among the settings of some labels."""
    return {key for label in labels for key in label.settings if is_method_setting(key)}


def is_plain(key: str, value: str) -> bool:
    """Return whether a value switches a part of training off, or is the default choice of its group."""
    group, _, name = key.partition(".")
    if group not in TUNED:
        return False
    return value in ("none", "null") or (name == "name" and value == read_default_choices().get(group))
