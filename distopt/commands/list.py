"""`distopt list`: list the available choices, with one line of explanation each."""

import argparse
import sys
from collections.abc import Iterable

from distopt.commands import columns
from distopt.schema.choices import aliases, descriptions, read_family
from distopt.system.terminal import say, wrapped

HELP = "list optimizers, models, datasets, ... with one line of explanation each"
KINDS = {
    "optimizers": "optimizer",
    "compression": "compression",
    "folds": "fold",
    "attacks": "attack",
    "topologies": "topology",
    "local": "local",
    "schedules": "schedule",
    "models": "model",
    "datasets": "dataset",
    "launchers": "launcher",
    "clusters": "cluster",
    "experiments": "experiment",
}
WIDTH = 100
BESIDES = {
    "optimizers": "your own function, as optimizer=./mine.py:NAME",
    "local": "your own function, as local=./mine.py:NAME; or any other name of optax, such as adadelta or lamb",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `distopt list`."""
    parser.add_argument("kind", nargs="?", choices=list(KINDS), help="what to list; default: everything")
    parser.add_argument("--format", choices=["table", "json"], default="table")


def main(args: argparse.Namespace) -> int:
    """Print the choices."""
    import json

    found = {kind: dict(descriptions(group)) for kind, group in KINDS.items() if args.kind in (None, kind)}
    found.get("optimizers", {}).update(_third_party())
    if args.format == "json":
        say(json.dumps(found[args.kind] if args.kind else found, indent=2))
        return 0
    is_terminal = sys.stdout.isatty()  # a script in a pipe gets one line for each entry
    if is_terminal and not args.kind:
        say(*wrapped(f"kinds, which `distopt list KIND` shows alone: {', '.join(KINDS)}", WIDTH, "  "), sep="\n")
    for kind, entries in found.items():
        if not args.kind:
            say("\n" * is_terminal + f"{kind} ({KINDS[kind]}=...)")
        width = max(map(len, entries), default=0)
        groups = _group_optimizers(entries) if is_terminal and kind == "optimizers" else {"": list(entries)}
        for heading, names in groups.items():
            if heading and names:
                say(f" {heading}:")
            for name in names:
                others = ", ".join(aliases(KINDS[kind]).get(name, ()))
                _print_choice(name, f"{entries[name]} [also: {others}]" if others else entries[name], width)
        if kind in BESIDES:
            _print_choice("FILE.py", BESIDES[kind], width)
    return 0


def _group_optimizers(names: Iterable[str]) -> dict[str, list[str]]:
    """Return optimizers by their family."""
    families: dict[str, list[str]] = {}
    for name in sorted(descriptions("optimizer"), key=read_family):
        families.setdefault(read_family(name), []).append(name)
    return families | {"others": [name for name in names if name not in descriptions("optimizer")]}


def _print_choice(name: str, description: str, name_width: int) -> None:
    line = f"  {name:<{name_width}}  {description}"
    width = columns(None)
    say(*(wrapped(line, min(width, WIDTH), " " * (name_width + 4)) if width else [line]), sep="\n")


def _third_party() -> dict[str, str]:
    """Return the optimizers that other installed packages register."""
    from importlib.metadata import entry_points

    return {point.name: f"from {point.value}" for point in entry_points(group="distopt.optimizers")}
