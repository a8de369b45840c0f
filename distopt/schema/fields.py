"""What the declaration of a setting says. Its default and its description are in `conf/`."""

from collections.abc import Mapping
from enum import Enum, Flag, auto
from typing import Any, NamedTuple

from distopt.settings import Check


class Affects(Flag):
    """Where two values of a setting make two runs."""

    FINGERPRINT = auto()  # a sweep makes both runs, and one cannot resume the other
    ROW = auto()  # `compare` gives each a row, instead of taking one for a repetition of the other
    TABLE = auto()  # their results cannot be compared
    REPLAY = auto()  # they compute other parameters from the same commit order


NOTHING = Affects(0)  # where a run is written, and how it is watched and kept
DETAIL = Affects.FINGERPRINT  # when it is evaluated, or its rounding
RESULTS = DETAIL | Affects.ROW  # its commit order, its end or its metrics
TRAINING = RESULTS | Affects.REPLAY
PROBLEM = TRAINING | Affects.TABLE


class Text(Flag):
    """How a value is text, also where it looks like a number or a list; the command line needs no quotes for it."""

    NAME = auto()
    POSITION = auto()  # whole numbers stay numbers: they are positions of columns
    VERSION = auto()  # it is never a number, since 0.10 is not 0.1 and comes after 0.9
    LIST = auto()  # the same holds for the items of a list
    SOURCE = auto()  # a file, folder or pattern that is read
    CONTENT = auto()  # its content identifies a run, and not its path
    PLACE = auto()  # a folder that is written


COLUMN, FILE = Text.NAME | Text.POSITION, Text.SOURCE | Text.CONTENT


class Budget(Enum):
    """How a setting ends a run by its length."""

    SAMPLES = auto()  # it gives each worker its local steps; of these settings the first one that is set counts
    LIMIT = auto()  # it stops the run, whatever steps are left


class Setting(NamedTuple):
    """A setting, or a group that stands for its undeclared settings, such as the arguments of a factory.

    `...` is no value.
    """

    affects: Affects
    check: Check | None = None  # None: the factory that takes it checks it
    check_by_choice: Mapping[str, Check] = {}  # where a choice of its group means another thing by the key
    neutral: Any = ...  # the value with which it has no effect, and which a choice or a cluster file may leave out
    recorded: Any = ...  # no user sets it: distopt records it in a run's configuration, where it begins with this value
    implied: Any = None  # the value for which its null stands; runs with either are equal
    text: Text = Text(0)
    adjustable: bool = False  # may change when a run is resumed, although it affects it
    budget: Budget | None = None
    searchable: bool = True  # False: all contenders of a tuning have one value of it, or of all settings of a group
    costly: bool = False  # mostly decides how long a run takes; of a group, all its settings do
    compiled: bool = True  # compiled programs may depend on it; False for a group: on none of its settings
    is_count: bool = False  # a packaged factory takes whole numbers, which its default of null does not show
    needs: tuple[str, ...] = ()  # it acts only with one of these: `KEY=VALUE`, or a `KEY` that is switched on
    title: str = ""  # in captions, with `{}` for the value and `(s)` for a plural; by default its key in words
    part: str | None = None  # of a group: what begins the default titles of its settings, if not its name
