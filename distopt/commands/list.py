"""`distopt list`: list the available choices, with one line of explanation each."""

import argparse

from distopt.commands import columns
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

    from distopt.schema.choices import aliases, descriptions

    found = {kind: dict(descriptions(group)) for kind, group in KINDS.items() if args.kind in (None, kind)}
    found.get("optimizers", {}).update(_third_party())
    if args.format == "json":
        say(json.dumps(found[args.kind] if args.kind else found, indent=2))
        return 0
    for kind, entries in found.items():
        if not args.kind:
            say(f"{kind} ({KINDS[kind]}=...)")
        width = max(map(len, entries), default=0)
        for name, words in entries.items():
            others = ", ".join(aliases(KINDS[kind]).get(name, ()))
            _print_choice(name, f"{words} [also: {others}]" if others else words, width)
        if kind in BESIDES:
            _print_choice("FILE.py", BESIDES[kind], width)
    return 0


def _print_choice(name: str, description: str, name_width: int) -> None:
    line = f"  {name:<{name_width}}  {description}"
    say(*wrapped(line, columns(None) or len(line), " " * (name_width + 4)), sep="\n")


def _third_party() -> dict[str, str]:
    """Return the optimizers that other installed packages register."""
    from importlib.metadata import entry_points

    return {point.name: f"from {point.value}" for point in entry_points(group="distopt.optimizers")}
