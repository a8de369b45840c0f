"""The titles of the choices in labels and headings, such as `top-k 2 %` for `compression=topk`."""

from collections.abc import Iterator, Mapping, Sequence

from distopt.analysis.comparison.grouping import Group, settings
from distopt.schema.titles import TITLED, Title, find_title

Settings = Mapping[str, str]


def list_plain_titles(text: str) -> dict[str, Title]:
    """Return the title of each choice in a text, by its word, as far as the text alone tells."""
    titles = {}
    for word in text.split():
        for key in TITLED:
            if _is_named(key, word) and (title := find_title(key, {key: word.partition("=")[2]})):
                titles[word] = title
    return titles


def index_variants(groups: Sequence[Group]) -> dict[str, Title]:
    """Return the titles with the settings that all runs of a choice share, by the words that they replace."""
    runs_by_words: dict[tuple[str, str], list[Settings]] = {}
    for group in groups:
        for configuration in group.configurations:
            own = settings(configuration.runs[0])
            for text in (group.name, configuration.label, configuration.rival):
                for key, words in _find_choices(text, own):
                    runs_by_words.setdefault((key, words), []).append(own)
    titles = {}
    for (key, words), (first, *others) in runs_by_words.items():
        shared = {name: value for name, value in first.items() if all(other.get(name) == value for other in others)}
        if title := find_title(key, shared):
            titles[words] = title
    return titles


def _find_choices(text: str, own: Settings) -> Iterator[tuple[str, str]]:
    """Yield the key of each choice that a text names, with the words that a run's title of it covers."""
    for key in TITLED:
        title = find_title(key, own)
        words = {}
        for word in text.split():
            for covered in title.keys if title else ():
                if _is_named(covered, word) and word.partition("=")[2] == own[covered]:
                    words[word] = covered
        if any(covered == key or covered.endswith(".name") for covered in words.values()):
            yield key, " ".join(words)


def _is_named(key: str, word: str) -> bool:
    """Return whether a word such as `partition=label` sets a key, perhaps by its last parts alone."""
    name, is_setting, _ = word.rpartition("@")[2].partition("=")
    return bool(is_setting) and f".{key.removesuffix('.name')}".endswith(f".{name}")
