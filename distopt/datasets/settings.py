"""The settings of each data set, checked before any file is read."""

from collections.abc import Mapping
from typing import Any

from distopt.choices import packaged
from distopt.datasets.partition import BY_LABEL, SCHEMES
from distopt.settings import FLAG, NAMED, TEXT, WORD, Check, list_of, number, one_of, or_null, problem, whole

LOADERS = {  # the module of each data set
    "digits": "digits",
    "mnist": "idx",
    "fashion_mnist": "idx",
    "cifar10": "cifar10",
    "npz": "npz",
    "images": "images",
    "csv": "tables",
    "parquet": "tables",
    "svmlight": "svmlight",
    "ratings": "ratings",
    "arrow": "tables",
    "jsonl": "tables",
    "tokens": "tokens",
    "text": "text",
    "pydoc": "text",
    "austen": "austen",
    "object": "objects",
    "quadratics": "quadratics",
    "matrix": "matrix",
    "zipf": "zipf",
    "none": None,
}


def check_settings(settings: Mapping[str, Any], *, tokenized: bool = False) -> list[str]:
    """Return all problems with a data set's settings, without reading a file; `tokenized`: for a pretrained model."""
    name = settings.get("name")
    if name not in LOADERS:
        return [f"dataset.name={name}: unknown data set, choose one of {', '.join(LOADERS)}"]
    keys = [key for key in packaged(f"dataset/{name}") if key != "name"]
    problems = [
        f"dataset.{key}: unknown key, {name} has {', '.join(keys) or 'no settings'}"
        for key in settings
        if key not in ("name", *keys)
    ]
    if settings.get("partition") in BY_LABEL and "alpha" not in keys:
        problems.append(f"dataset.partition={settings['partition']}: {name} has no labels; {_CHOOSE}")
    for key in keys:
        if key in settings or key in ("file", "factory"):
            rule = _OF.get((name, key), _RULES[key])
            problems += filter(None, [problem(f"dataset.{key}", settings.get(key), rule)])
    if not tokenized and settings.get("context") == "auto":
        problems.append("dataset.context=auto: only model=hf has a context of its own; set a number of tokens")
    if tokenized:
        problems += _for_pretrained(settings, keys)
    elif settings.get("text") is not None:
        problems += _of_documents(settings)
    return problems + _contradictions(settings)


def _for_pretrained(settings: Mapping[str, Any], keys: list[str]) -> list[str]:
    if settings.get("size") is not None:
        return [f"dataset.size={settings['size']}: the image processor of model=hf chooses the size; leave it out"]
    if "context" in keys or "size" in keys:
        return []
    return [
        f"dataset={settings['name']}: model=hf reads texts, tables and folders of images; name one with dataset.file, "
        "or load the model in a function of your own, with model=./task.py:NAME"
    ]


def _contradictions(settings: Mapping[str, Any]) -> list[str]:
    problems = []
    if (settings.get("validation_x") is None) != (settings.get("validation_y") is None):
        problems.append("dataset.validation_x and dataset.validation_y: name both or neither")
    features, labels = settings.get("features"), label_columns(settings)
    if features and _COLUMNS.accepts(features):
        problems += [
            f"dataset.label={each}: is also one of dataset.features" for each in labels if each in map(str, features)
        ]
    if len(labels) > 1 and settings.get("kind") != "labels":
        problems.append(f"dataset.label=[{','.join(labels)}]: several labels need dataset.kind=labels")
    if settings["name"] == "ratings":
        names = rating_columns(settings)
        chosen = [settings.get(name, name) for name in names]
        told = " and ".join([", ".join(f"dataset.{name}" for name in names[:-1]), f"dataset.{names[-1]}"])
        if len(set(chosen)) < len(chosen):
            problems.append(f"{told}: two of them are the same column")
    return problems


def label_columns(settings: Mapping[str, Any]) -> list[str]:
    """Return the names of the columns with labels."""
    label = settings.get("label")
    return [] if label is None else list(map(str, label if _COLUMNS.accepts(label) else [label]))


def rating_columns(settings: Mapping[str, Any]) -> tuple[str, ...]:
    """Return what is read of ratings; to rank items it does not matter how they were rated."""
    return ("user", "item") if settings.get("kind") == "ranking" else ("user", "item", "rating")


def _of_documents(settings: Mapping[str, Any]) -> list[str]:
    """Return what contradicts a column of documents."""
    told = f"dataset.text={settings['text']}"
    problems = []
    if settings.get("features") is not None:
        problems.append(f"{told}: documents have no features; leave out dataset.features")
    if settings.get("kind", "classes") != "classes":
        problems.append(f"{told}: the next byte is predicted; leave out dataset.kind")
    if settings.get("partition") in BY_LABEL and settings.get("key") is None:
        remedy = f"{_CHOOSE}, or set dataset.key to the column of the users"
        problems.append(f"dataset.partition={settings['partition']}: documents have no labels; {remedy}")
    if settings.get("context") == 1:
        problems.append(f"dataset.context=1: must be at least 2 with {told}")
    return problems


def _is_encoding(name: Any) -> bool:
    try:
        b"\0\0\0\0".decode(name, "replace")
    except (LookupError, TypeError, ValueError):
        return False
    return True


def _of_functions(item: Check, words: str) -> Check:
    """Ask for an item or a list of some for each of several functions, or null."""
    each = list_of(item, "", least=1)
    one = Check("", lambda v: item.accepts(v) or each.accepts(v))
    return or_null(list_of(one, f"a list with {words}, or lists of them, for each function", least=1))


_CHOOSE = "choose iid, contiguous or shared"
_NEVER = "\"'\r\n.\0"  # as separators
_ARRAY = TEXT._replace(words="the name of an array")
_COLUMN = Check("the name of a column", lambda v: TEXT.accepts(v) or whole().accepts(v))  # a name may be a number
_FILE = TEXT._replace(words="the path of a file")
_PLACE = _COLUMN._replace(words="the name or position of a column")
_COLUMNS = list_of(_COLUMN, "a list of different column names", different=True, least=1)
_SIDE = whole(1, 4096)
_AUTO_FLAG = Check("auto, true or false", lambda v: isinstance(v, bool) or v == "auto")
_FACTORY = TEXT._replace(words="module:factory, or the name of an entry point")
_RULES: dict[str, Check] = {
    "partition": one_of(*SCHEMES),
    "alpha": number(0, above=True)._replace(words="a number above 0"),
    "whiten": or_null(number(0, above=True)),
    "resident": one_of("auto", True, False)._replace(words="auto, true or false"),
    "context": Check(whole(1).words, lambda v: v == "auto" or whole(1).accepts(v)),
    "size": Check(
        "a number of pixels from 1 to 4096, [height, width], or null",
        lambda v: v is None or _SIDE.accepts(v) or (list_of(_SIDE, "").accepts(v) and len(v) == 2),
    ),
    "dtype": one_of("auto", "uint8", "uint16", "uint32", "uint64"),
    "vocabulary": or_null(whole(2)),
    "kind": one_of("classes", "numbers", "labels"),
    "zero_based": _AUTO_FLAG,
    "root": or_null(TEXT._replace(words="a folder")),
    "download": FLAG,
    "file": _FILE,
    "train_x": _ARRAY,
    "train_y": _ARRAY,
    "validation_x": or_null(_ARRAY),
    "validation_y": or_null(_ARRAY),
    "validation_fraction": number(0, 1, above=True, below=True)._replace(words="a number between 0 and 1"),
    "validation_file": or_null(_FILE),
    "features": or_null(_COLUMNS)._replace(words="a list of different column names, or null for all"),
    "label": Check(
        "the name or position of a column, with dataset.kind=labels a list of them, or null",
        lambda v: v is None or v == -1 or _COLUMN.accepts(v) or _COLUMNS.accepts(v),
    ),
    "text": or_null(TEXT._replace(words="the name of a column")),
    "key": or_null(TEXT._replace(words="the name of a column or an array")),
    "index_col": Check(
        "the name or number of a column, false for none, or null",
        lambda v: v is None or v is False or TEXT.accepts(v) or whole().accepts(v),
    ),
    "user": _PLACE,
    "item": _PLACE,
    "rating": _PLACE,
    "header": _AUTO_FLAG,
    "clean": FLAG,
    "encoding": Check("auto, or an encoding such as utf-8 or cp1252", lambda v: v == "auto" or _is_encoding(v)),
    "skip_rows": Check("auto, or a whole number >= 0", lambda v: v == "auto" or whole(0).accepts(v)),
    "sep": Check(
        "auto, one character, ::, tab or space",
        lambda v: (
            isinstance(v, str)
            and (v in ("auto", "::", "space", "tab", r"\t") or (len(v) == 1 and not v.isalnum() and v not in _NEVER))
        ),
    ),
    "decimal": one_of("auto", ".", ","),
    "na_values": or_null(list_of(WORD, "a list of texts"))._replace(words="a list of texts, or null"),
    "keep_default_na": FLAG,
    "standardize": FLAG,
    "factory": _FACTORY,
    "validation_factory": or_null(_FACTORY),
    "arguments": NAMED,
    "augmentation": one_of("fresh", "frozen"),
    "classes": or_null(whole(2)),
    "curvatures": _of_functions(number(0, above=True), "numbers > 0"),
    "optima": _of_functions(number(), "numbers"),
    "functions": or_null(whole(1)),
    "dimension": or_null(whole(1)),
    "condition": number(1),
    "spread": number(0),
    "rotated": FLAG,
    "seed": whole(0),
    "samples": whole(2),
    "length": whole(1),
    "margin": number(0),
    "rows": whole(1),
    "columns": whole(1),
    "spectrum": list_of(number(0, above=True), "a list of numbers > 0", least=1),
}
_OF: dict[tuple[str, str], Check] = {  # where a key means another thing
    ("object", "kind"): one_of("auto", "arrays", "classes", "numbers", "tokens"),
    ("object", "key"): or_null(_COLUMN._replace(words="the name or position of a field")),
    ("ratings", "kind"): one_of("ratings", "ranking"),
    ("svmlight", "features"): or_null(whole(1)),
    ("zipf", "features"): whole(1),
    ("text", "encoding"): Check("auto, raw, or an encoding", lambda v: v in ("auto", "raw") or _is_encoding(v)),
}
