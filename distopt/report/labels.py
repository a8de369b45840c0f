"""What people read in tables, sentences and figures: the titles of methods, and the user's own labels."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from distopt.analysis.comparison.code_names import remove_code_folders
from distopt.analysis.comparison.experiment import is_alone
from distopt.analysis.comparison.grouping import Group
from distopt.analysis.comparison.varied import find_setting, name_setting, read_varied_settings
from distopt.analysis.names import ONE_WORKER_LABEL, resolved
from distopt.analysis.tuning.record import Record
from distopt.analysis.tuning.study_files import find_workload_name
from distopt.errors import ResultsError, listed
from distopt.report.variants import index_variants, list_plain_titles
from distopt.runs.identity import remove_hashes
from distopt.runs.results import Run
from distopt.schema.choices import read_titles
from distopt.schema.titles import TITLED, Title

_SELF_EVIDENT = re.compile(r"(?<!\S)(?:cluster|dataset|model|(?:dataset\.)?file)=(?!none\b|null\b)")
_BREAK = "\0"
_WORKERS = re.compile(r"(?<!\S)workers=\d+")


class Names(NamedTuple):
    """Turns keys into text for people. `Names()` knows the packaged methods, and `choose_names` a whole comparison."""

    labels: Mapping[str, str] = {}  # the user's, by name
    own_titles: Mapping[str, str] = {}  # of the user's optimizers
    only_optimizer: str | None = None  # which a caption or heading names in place of every label
    files: Mapping[str, str] = {}  # settings without their hashes, where the file's name is unique
    aliases: Mapping[str, str] = {}  # the keys of packaged optimizers, by the names that a study gives them
    special_cases: Mapping[str, Mapping[str, Sequence[str]]] = {}  # that tuned contenders ran as, by label and workload
    variants: Mapping[str, Title] = {}  # titles with settings, such as `top-k 2 %`, by the words of labels and headings
    alone: Collection[str] = ()  # the optimizers that train on one worker, whatever `workers` is

    def name_contender(self, label: str, *, in_sentence: bool = False) -> str:
        """Return `Local SGD, Muon, top-k 2 %` for `averaging local=muon compression=topk`; see `name_in_sentence`."""
        return self.name_in_sentence(label) if in_sentence else ", ".join(self._split_name(label, is_first=True))

    def name_in_sentence(self, label: str, *, is_first: bool = False) -> str:
        """Return a name without commas outside parentheses, such as `local SGD (Muon, top-k 2 %)`."""
        subject, *variants = self._split_name(label, is_first=is_first) or [""]
        return f"{subject} ({', '.join(variants)})" if variants else subject

    def _split_name(self, label: str, *, is_first: bool) -> list[str]:
        """Return the parts of a contender's name. Only a packaged title gets a capital letter."""
        if label == ONE_WORKER_LABEL:
            return [label.capitalize() if is_first else label]
        optimizer, _, variant = label.partition(" ")
        key = optimizer.removesuffix(",")
        title = read_titles("optimizer").get(self.aliases.get(key, key))
        titles = {key: _capitalize(title) if is_first else title} if title else {}
        omitted = {optimizer: ""} if variant and optimizer == self.only_optimizer else {}
        if optimizer in self.alone:
            omitted |= dict.fromkeys(_WORKERS.findall(variant), "")
        variants = self._find_variants(label)
        parts = self._split_text(label, {**titles, **self.own_titles, **omitted}, variants)
        if is_first and parts and parts[0] in [title.text for title in variants.values()]:
            parts[0] = _capitalize(parts[0])
        return parts

    def name_line(self, label: str) -> str:
        """Return the name of a figure's line or row, with what really ran: `ADAG (as AGN)`."""
        return self.name_contender(label) + self.name_special_cases(self.special_cases.get(label, {}))

    def name_special_cases(self, by_workload: Mapping[str, Sequence[str]]) -> str:
        """Return what follows the title of a contender that ran as a simpler method, such as ` (as AGN on wan)`."""
        workloads: dict[str, list[str]] = {}
        for workload, cases in by_workload.items():
            if cases:
                titles = " and ".join(self.name_in_sentence(case) for case in cases)
                workloads.setdefault(titles, []).append(self.name_heading(workload))
        clauses = []
        for titles, own in workloads.items():
            clauses.append(f"as {titles}" if len(own) == len(by_workload) else f"as {titles} on {listed(own, 3)}")
        return f" ({'; '.join(clauses)})" if clauses else ""

    def name_heading(self, heading: str) -> str:
        """Return the heading of a column or panel, such as `wan workers=8` for `cluster=wan workers=8`."""
        values = {
            setting: _SELF_EVIDENT.sub("", self.files.get(setting, setting)) for setting in split_settings(heading)
        }
        short = {setting: value for setting, value in values.items() if value != setting}
        return ", ".join(self._split_text(heading, short, self._find_variants(heading)))

    def _find_variants(self, text: str) -> dict[str, Title]:
        """Return the titles of the choices in a text, by their words, unless the user has a label for one of these."""
        titles = {}
        for words, title in {**list_plain_titles(text), **self.variants}.items():
            names = {name for word in words.split() for name in (word, word[: word.find("=") + 1])}
            if words in text and names.isdisjoint(self.labels):
                titles[words] = title
        return titles

    def _split_text(self, text: str, defaults: Mapping[str, str], variants: Mapping[str, Title]) -> list[str]:
        """Return a text with its words replaced, split around the titles of variants, which get their usual order."""
        marked = {words: f"{_BREAK}{title.text}{_BREAK}" for words, title in variants.items()}
        parts = self._replace_words(text, {**defaults, **marked}).split(_BREAK)
        places = {title.text: TITLED.index(title.keys[0]) for title in variants.values()}
        parts[1::2] = sorted(parts[1::2], key=places.__getitem__)
        return [part.strip() for part in parts if part.strip()]

    def _replace_words(self, text: str, defaults: Mapping[str, str]) -> str:
        """Replace words in one pass, so that the user's text stays as it is."""
        words = {**self.files, **defaults}
        for setting in words:
            key, _, value = self.files.get(setting, setting).partition("=")
            if value and f"{key}=" in self.labels:
                words[setting] = self.labels[f"{key}="] + value
        return relabel(text, {**words, **self.labels})


def _capitalize(title: str) -> str:
    return title[0].upper() + title[1:]


def choose_names(groups: Sequence[Group], pairs: Sequence[Sequence[str]] = (), headings: Collection[str] = ()) -> Names:
    """Return the names for a comparison; see `own_labels` for the arguments and errors."""
    runs = [(each.optimizer, each.runs[0]) for group in groups for each in group.configurations]
    unhashed = {setting: short for setting in _list_settings(groups) if (short := remove_hashes(setting)) != setting}
    counts = Counter(unhashed.values())
    files = {setting: short for setting, short in unhashed.items() if counts[short] == 1}
    aliases = find_aliases(label for group in groups for label in group.optimizers)
    special_cases: dict[str, dict[str, Sequence[str]]] = {}
    for tuning in filter(None, (group.tuning for group in groups)):
        special_cases |= index_special_cases(tuning.workloads)
    labels = own_labels(pairs, groups, headings)
    alone = {label.partition(" ")[0] for label, run in runs if is_alone(run)}
    titles, only_optimizer = read_own_titles(runs), find_only_optimizer(groups)
    return Names(labels, titles, only_optimizer, files, aliases, special_cases, index_variants(groups), alone)


def index_special_cases(workloads: Mapping[str, Record]) -> dict[str, dict[str, Sequence[str]]]:
    """Return `Names.special_cases`, also for the labels of a contender on one workload."""
    indexed: dict[str, dict[str, Sequence[str]]] = {}
    for name, record in workloads.items():
        for place in record.standings.places:
            for label in (place.name, f"{place.name} {name}"):
                title = find_workload_name(record.folder) or name
                indexed.setdefault(label, {})[title] = place.entry.selection.special_cases
    return indexed


def find_aliases(labels: Iterable[str]) -> dict[str, str]:
    """Return the key that the first word of each label stands for, such as `averaging` for `local_sgd`."""
    return {name: resolved(name, read_titles("optimizer")) for name in (label.partition(" ")[0] for label in labels)}


def read_own_titles(runs: Iterable[tuple[str, Run]]) -> dict[str, str]:
    """Return the titles of the user's optimizers, given labels with a run of each; by default their own names."""
    own = [(label.partition(" ")[0], run) for label, run in runs if run.optimizer not in read_titles("optimizer")]
    return index_titles({name: run.info.get("title") or name for name, run in own})


def index_titles(by_label: Mapping[str, str]) -> dict[str, str]:
    """Return the user's titles by optimizer. One that another method has too is followed by its optimizer's name."""
    titles = {label.partition(" ")[0]: title for label, title in by_label.items()}
    counts = Counter(title.casefold() for title in [*titles.values(), *read_titles("optimizer").values()])
    return {
        name: title if counts[title.casefold()] == 1 or title == name else f"{title} ({name})"
        for name, title in titles.items()
    }


def own_labels(
    pairs: Sequence[Sequence[str]], groups: Sequence[Group], headings: Collection[str] = ()
) -> dict[str, str]:
    """Return the text for each name of `--label NAME TEXT`; `headings` are further names that the caller shows.

    The name of a setting, such as `window`, is replaced before each of its values.

    Raises:
        ResultsError: nothing has such a name.
    """
    labels: dict[str, str] = {}
    for name, given_text in pairs:
        text = " ".join(given_text.split())
        found = dict.fromkeys(_find_words(name, groups), text)
        if not found and (key := find_setting(name, read_varied_settings(groups))):
            parts = name_setting(key).split(".")
            found = {f"{'.'.join(parts[start:])}=": f"{text}=" for start in range(len(parts))}
        if name in headings:
            found[name] = text
        if not found:
            known = [*(label for group in groups for label in (group.name, *group.labels) if label), *headings]
            choices = listed(dict.fromkeys(map(repr, known)))
            raise ResultsError(f"--label {name}: no such optimizer or configuration; give a word or all of {choices}")
        labels |= found
    return labels


def _find_words(name: str, groups: Sequence[Group]) -> list[str]:
    """Return the words of labels and headings that a name means: as they are, or as people read them."""
    texts = _list_texts(groups)
    optimizers = {label.partition(" ")[0] for group in groups for label in group.optimizers}
    first, *settings = split_settings(name)
    names = choose_names(groups)
    by_key = {key: alias for alias, key in names.aliases.items()}
    optimizer = resolved(first, optimizers)
    if optimizer not in optimizers:
        optimizer = by_key.get(resolved(first, by_key), first)
    with_key = " ".join([optimizer, *settings])
    for words in (with_key, remove_code_folders(with_key)):
        if words and any(f" {words} " in f" {text} " for text in texts):
            return [words]
    meant = [text for text in [*optimizers, *texts] if name in (names.name_contender(text), names.name_heading(text))]
    for setting in _list_settings(groups):
        untitled = _SELF_EVIDENT.sub("", names.files.get(setting, setting))
        if name in (names.files.get(setting), untitled, names.name_heading(setting)):
            meant.append(setting)
    return meant


def _list_texts(groups: Sequence[Group]) -> list[str]:
    return [text for group in groups for text in (group.name, *group.labels, *group.rivals) if text]


def _list_settings(groups: Sequence[Group]) -> set[str]:
    return {setting for text in _list_texts(groups) for setting in split_settings(text)}


def split_settings(text: str) -> list[str]:
    """Split a label or heading before each `key=value`; a value may have spaces."""
    return re.split(r" (?=[\w.]+=)", text)


def relabel(text: str, labels: Mapping[str, str]) -> str:
    """Replace whole words of a text, and the names of settings before their values; the longest names first."""
    if not labels:
        return text
    names = "|".join(map(re.escape, sorted(labels, key=len, reverse=True)))
    return re.sub(rf"(?<!\S)({names})(?:(?<==)|(?![^\s,]))", lambda found: labels[found[0]], text).strip()


def find_only_optimizer(groups: Sequence[Group]) -> str | None:
    """Return the optimizer that the labels of a comparison would all repeat, if there is one."""
    optimizers = {name for group in groups for name in group.optimizers}
    if any(group.tuning for group in groups):  # whose contenders begin with their optimizers
        has_variants = len(optimizers) > 1 and all("=" in label for label in optimizers)
        optimizers = {label.partition(" ")[0] for label in optimizers}
    else:
        has_variants = any(len(group.labels) > 1 for group in groups)
    return optimizers.pop() if has_variants and len(optimizers) == 1 else None
