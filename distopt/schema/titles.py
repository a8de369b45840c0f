"""What people call the choices of a run, such as `top-k 2 %`.

A file declares its title in a line `# @title top-k {share%} | top-k`. The first form whose settings are all known
counts. `{name}` stands for a setting of the choice, or for the title of a choice within it; `{name%}` is in percent.
"""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from distopt.schema import SETTINGS
from distopt.schema.choices import read_title_forms
from distopt.schema.dataset import SCHEMES

PARTITION = "dataset.partition"
#: the keys of the choices that make up a variant of a method, and a workload
TITLED = (
    *(f"{group}.name" for group in ("local", "compression", "fold", "topology", "schedule", "attack", "cluster")),
    PARTITION,
)
CLOCKS = {"virtual": "simulated", "wall": "wall clock"}
_FIELD = re.compile(r"\{(\w+)(%?)\}")


class Title(NamedTuple):
    """The title of a choice, and the settings that it gives."""

    text: str
    keys: tuple[str, ...]


def find_title(key: str, settings: Mapping[str, str]) -> Title | None:
    """Return the title of the choice under a key such as `compression.name`; None if it has none."""
    choice = settings.get(key, "")
    if key == PARTITION:
        forms = SCHEMES[choice].title.split(" | ") if choice in SCHEMES else []
    else:
        forms = read_title_forms(key.partition(".")[0]).get(choice, [])
    return next(filter(None, (_fill_form(form, key, settings) for form in forms)), None)


def title_setting(key: str, value: str) -> str:
    """Return a setting in words, such as `8 workers`, `width 32` or `no inner clip norm`."""
    key = key.replace(".arguments.", ".")
    if key == "clock":
        return CLOCKS.get(value, value)
    if value.lower() in ("null", "none", "false", "true"):
        return f"{'with' if value.lower() == 'true' else 'no'} {title_key(key)}"
    declared = SETTINGS.get(f"{key}.name") or SETTINGS.get(key)
    form = (declared.title if declared else "") or f"{title_key(key)} {{}}"
    if (whole := value.removesuffix(".0")).isdecimal():
        value = f"{int(whole):,}"
    return form.replace("(s)", "" if value == "1" else "s").replace("{}", value)


def title_axis(key: str) -> str:
    """Return what stands beside the bare values of a setting, such as `workers` or `uplink latency (s)`."""
    before, _, after = title_setting(key, "{}").partition("{}")
    noun, unit = before.rstrip(" =").removeprefix("a ").removesuffix(" of"), after.strip()
    return f"{noun} ({unit})" if noun and unit else noun or unit


def title_key(key: str) -> str:
    """Return a key in words, such as `inner learning rate`."""
    group, *names = key.replace(".arguments.", ".").removesuffix(".name").split(".")
    part = SETTINGS[group].part if names and group in SETTINGS else None
    return " ".join([group if part is None else part, *names]).replace("_", " ").strip()


def list_titled_keys(every: Iterable[Mapping[str, str]]) -> set[str]:
    """Return the keys of the settings that the titles of some runs give, beside the choices themselves."""
    titles = filter(None, (find_title(key, settings) for settings in every for key in TITLED))
    return {key for title in titles for key in title.keys[1:]}


def _fill_form(form: str, key: str, settings: Mapping[str, str]) -> Title | None:
    text, keys = form, [key]
    for field in _FIELD.finditer(form):
        name = f"{key.rpartition('.')[0]}.{field[1]}"
        if name in settings:
            part = Title(f"{100 * float(settings[name]):g} %" if field[2] else settings[name], (name,))
        elif nested := find_title(f"{name}.name", settings):
            part = nested
        else:
            return None
        text = text.replace(field[0], part.text)
        keys += part.keys
    return Title(text, tuple(keys))


def capitalize(title: str) -> str:
    """Return a title as it begins a line."""
    return title[0].upper() + title[1:]
