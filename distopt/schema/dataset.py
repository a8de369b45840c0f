"""The settings of the group `dataset`; each choice has those in its file."""

from collections.abc import Mapping
from typing import Any, NamedTuple

from distopt.schema.fields import COLUMN, DETAIL, FILE, NOTHING, PROBLEM, TRAINING, Setting, Text
from distopt.settings import FLAG, NAMED, TEXT, WORD, Check, list_of, number, one_of, or_null, whole

each = dict.fromkeys
TABLES, DELIMITED = ("csv", "parquet"), ("csv", "ratings")
ALL_TABLES = (*TABLES, "arrow", "jsonl")
BUILTIN_IMAGES = ("digits", "mnist", "fashion_mnist", "cifar10")
IMAGES = ("npz", *BUILTIN_IMAGES)


class Scheme(NamedTuple):
    """A way to partition the training samples; `distopt.datasets.partition` carries it out."""

    title: str  # see `distopt.schema.titles`
    description: str
    is_by_label: bool  # or by key; the shards are then non-IID
    is_uneven: bool  # the sizes of the shards depend on the samples, and not only on their number


SCHEMES = {
    "iid": Scheme("IID", "a random shard", is_by_label=False, is_uneven=False),
    "label": Scheme(
        "non-IID (sorted by label)",
        "an equal part of the samples sorted by label, so few classes",
        is_by_label=True,
        is_uneven=False,
    ),
    "dirichlet": Scheme(
        "non-IID (Dirichlet α = {alpha}) | non-IID (Dirichlet)",
        "a Dirichlet-distributed proportion of each class; a smaller `dataset.alpha` gives more skew",
        is_by_label=True,
        is_uneven=True,
    ),
    "pathological": Scheme(
        "non-IID (pathological)",
        "two random ones of 2 n parts of the samples sorted by label, so mostly two classes, as in McMahan et al.",
        is_by_label=True,
        is_uneven=False,
    ),
    "key": Scheme(
        "non-IID (by key)",
        "all samples of one key; the number of keys replaces `workers`",
        is_by_label=True,
        is_uneven=True,
    ),
    "contiguous": Scheme(
        "contiguous shards", "a consecutive part of the text or table", is_by_label=False, is_uneven=False
    ),
    "shared": Scheme("shared data", "all samples; for more workers than samples", is_by_label=False, is_uneven=False),
}


def find_scheme(settings: Mapping[str, Any]) -> Scheme:
    """Return the partition of a data set's settings; `iid` if they have none, or one that validation refuses."""
    return SCHEMES.get(str(settings.get("partition")), SCHEMES["iid"])


def _is_encoding(name: Any) -> bool:
    try:
        b"\0\0\0\0".decode(name, "replace")
    except LookupError, TypeError, ValueError:
        return False
    return True


def _of_functions(item: Check, words: str) -> Check:
    """Ask for an item or a list of some for each of several functions, or null."""
    each = list_of(item, "", least=1)
    one = Check("", lambda v: item.accepts(v) or each.accepts(v))
    return or_null(list_of(one, f"a list with {words}, or lists of them, for each function", least=1))


def _is_normalization(value: Any) -> bool:
    if not isinstance(value, list) or len(value) != 2:
        return isinstance(value, bool)
    checks = number(), number(0, above=True)
    return all(
        check.accepts(part) or list_of(check, "", least=1).accepts(part)
        for check, part in zip(checks, value, strict=True)
    )


_NEVER = "\"'\r\n.\0"  # as separators
_ARRAY = TEXT._replace(words="the name of an array")
_COLUMN = Check("the name of a column", lambda v: TEXT.accepts(v) or whole().accepts(v))  # a name may be a number
_FILE = TEXT._replace(words="the path of a file")
_PLACE = _COLUMN._replace(words="the name or position of a column")
BLOCK = 64  # tokens of dataset.context=auto, for a model without a context of its own
COLUMNS = list_of(_COLUMN, "a list of different column names", different=True, least=1)
_SIDE = whole(1, 4096)
_AUTO_FLAG = Check("auto, true or false", lambda v: isinstance(v, bool) or v == "auto")
_FACTORY = TEXT._replace(words="module:factory, or the name of an entry point")

SETTINGS = {
    "dataset": Setting(PROBLEM, searchable=False, costly=True, part=""),
    "dataset.partition": Setting(TRAINING, one_of(*SCHEMES)),
    "dataset.alpha": Setting(
        TRAINING,
        number(0, above=True)._replace(words="a number above 0"),
        needs=("dataset.partition=dirichlet",),
        title="α = {}",
    ),
    "dataset.whiten": Setting(PROBLEM, or_null(number(0, above=True))),
    "dataset.normalize": Setting(
        PROBLEM,
        Check("true, false, or [mean, std] with std > 0, each a number or a list by channel", _is_normalization),
    ),
    "dataset.resident": Setting(
        NOTHING,
        one_of("auto", True, False)._replace(words="auto, true or false"),
    ),
    "dataset.context": Setting(PROBLEM, Check(whole(1).words, lambda v: v == "auto" or whole(1).accepts(v))),
    "dataset.size": Setting(
        PROBLEM,
        Check(
            "a number of pixels from 1 to 4096, [height, width], or null",
            lambda v: v is None or _SIDE.accepts(v) or (list_of(_SIDE, "").accepts(v) and len(v) == 2),
        ),
    ),
    "dataset.grouped": Setting(NOTHING, FLAG),
    "dataset.dtype": Setting(PROBLEM, one_of("auto", "uint8", "uint16", "uint32", "uint64")),
    "dataset.guessed": Setting(NOTHING, FLAG),
    "dataset.vocabulary": Setting(PROBLEM, or_null(whole(2))),
    "dataset.kind": Setting(
        PROBLEM,
        or_null(one_of("classes", "numbers", "labels")),
        implied="classes",
        check_by_choice={
            "object": or_null(one_of("auto", "arrays", "classes", "numbers", "tokens")),
            "ratings": one_of("ratings", "ranking"),
        },
    ),
    "dataset.zero_based": Setting(PROBLEM, _AUTO_FLAG),
    "dataset.root": Setting(DETAIL, or_null(TEXT._replace(words="a folder")), text=Text.SOURCE, adjustable=True),
    "dataset.download": Setting(DETAIL, FLAG),
    "dataset.file": Setting(PROBLEM, _FILE, text=FILE),
    "dataset.train_x": Setting(PROBLEM, _ARRAY, text=Text.NAME),
    "dataset.train_y": Setting(PROBLEM, _ARRAY, text=Text.NAME),
    "dataset.validation_x": Setting(PROBLEM, or_null(_ARRAY), text=Text.NAME),
    "dataset.validation_y": Setting(PROBLEM, or_null(_ARRAY), text=Text.NAME),
    "dataset.validation_fraction": Setting(
        PROBLEM,
        number(0, 1, above=True, below=True)._replace(words="a number between 0 and 1"),
    ),
    "dataset.validation_file": Setting(PROBLEM, or_null(_FILE), text=FILE),
    "dataset.features": Setting(
        PROBLEM,
        or_null(COLUMNS)._replace(words="a list of different column names, or null for all"),
        text=Text.LIST | Text.POSITION,
        check_by_choice={"svmlight": or_null(whole(1)), "zipf": whole(1)},
    ),
    "dataset.categorical": Setting(
        PROBLEM,
        Check("a list of different column names, false, or null", lambda v: v is False or or_null(COLUMNS).accepts(v)),
        text=Text.LIST | Text.POSITION,
    ),
    "dataset.label": Setting(
        PROBLEM,
        Check(
            "the name or position of a column, with dataset.kind=labels a list of them, or null",
            lambda v: v is None or v == -1 or _COLUMN.accepts(v) or COLUMNS.accepts(v),
        ),
        text=Text.LIST | COLUMN,
    ),
    "dataset.text": Setting(PROBLEM, or_null(TEXT._replace(words="the name of a column")), text=Text.NAME),
    "dataset.key": Setting(
        PROBLEM,
        or_null(TEXT._replace(words="the name of a column or an array")),
        text=Text.NAME,
        check_by_choice={"object": or_null(_COLUMN._replace(words="the name or position of a field"))},
    ),
    "dataset.index_col": Setting(
        PROBLEM,
        Check(
            "the name or number of a column, false for none, or null",
            lambda v: v is None or v is False or TEXT.accepts(v) or whole().accepts(v),
        ),
        text=COLUMN,
    ),
    "dataset.user": Setting(PROBLEM, _PLACE, text=COLUMN),
    "dataset.item": Setting(PROBLEM, _PLACE, text=COLUMN),
    "dataset.rating": Setting(PROBLEM, _PLACE, text=COLUMN),
    "dataset.header": Setting(PROBLEM, _AUTO_FLAG),
    "dataset.clean": Setting(PROBLEM, FLAG),
    "dataset.encoding": Setting(
        PROBLEM,
        Check("auto, or an encoding such as utf-8 or cp1252", lambda v: v == "auto" or _is_encoding(v)),
        text=Text.NAME,
        check_by_choice={"text": Check("auto, raw, or an encoding", lambda v: v in ("auto", "raw") or _is_encoding(v))},
    ),
    "dataset.skip_rows": Setting(
        PROBLEM,
        Check("auto, or a whole number >= 0", lambda v: v == "auto" or whole(0).accepts(v)),
    ),
    "dataset.sep": Setting(
        PROBLEM,
        Check(
            "auto, one character, ::, tab or space",
            lambda v: (
                isinstance(v, str)
                and (
                    v in ("auto", "::", "space", "tab", "\\t")
                    or (len(v) == 1 and (not v.isalnum()) and (v not in _NEVER))
                )
            ),
        ),
        text=Text.NAME,
    ),
    "dataset.decimal": Setting(PROBLEM, one_of("auto", ".", ","), text=Text.NAME),
    "dataset.na_values": Setting(
        PROBLEM,
        or_null(list_of(WORD, "a list of texts"))._replace(words="a list of texts, or null"),
        text=Text.LIST,
    ),
    "dataset.keep_default_na": Setting(PROBLEM, FLAG),
    "dataset.standardize": Setting(PROBLEM, FLAG),
    "dataset.factory": Setting(PROBLEM, _FACTORY),
    "dataset.validation_factory": Setting(PROBLEM, or_null(_FACTORY)),
    "dataset.arguments": Setting(PROBLEM, NAMED),
    "dataset.augmentation": Setting(TRAINING, one_of("fresh", "frozen")),
    "dataset.classes": Setting(PROBLEM, or_null(whole(2))),
    "dataset.curvatures": Setting(PROBLEM, _of_functions(number(0, above=True), "numbers > 0")),
    "dataset.optima": Setting(PROBLEM, _of_functions(number(), "numbers")),
    "dataset.functions": Setting(PROBLEM, or_null(whole(1))),
    "dataset.dimension": Setting(PROBLEM, or_null(whole(1))),
    "dataset.condition": Setting(PROBLEM, number(1)),
    "dataset.spread": Setting(PROBLEM, number(0)),
    "dataset.rotated": Setting(PROBLEM, FLAG),
    "dataset.seed": Setting(PROBLEM, whole(0)),
    "dataset.samples": Setting(PROBLEM, whole(2)),
    "dataset.length": Setting(PROBLEM, whole(1)),
    "dataset.margin": Setting(PROBLEM, number(0)),
    "dataset.rows": Setting(PROBLEM, whole(1)),
    "dataset.columns": Setting(PROBLEM, whole(1)),
    "dataset.spectrum": Setting(PROBLEM, list_of(number(0, above=True), "a list of numbers > 0", least=1)),
}
