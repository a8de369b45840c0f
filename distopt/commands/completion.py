"""`distopt completion`: shell completion of commands, options, configuration groups, their choices, and keys."""

import argparse
from collections.abc import Mapping, Sequence
from types import ModuleType
from typing import Any

from distopt.errors import DistoptError

HELP = 'print the shell code for tab completion; use it as eval "$(distopt completion bash)"'
REQUEST = "_ARGCOMPLETE"  # the environment variable with which that code asks for completions


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))


def main(args: argparse.Namespace) -> int:
    """Print the shell code."""
    from argcomplete.shell_integration import shellcode

    print(shellcode(["distopt"], shell=args.shell))
    return 0


def complete(commands: Mapping[str, ModuleType]) -> None:
    """Answer the shell's request, and end the process."""
    from argcomplete import autocomplete
    from argcomplete.completers import FilesCompleter

    def values(prefix: str, action: argparse.Action, parsed_args: argparse.Namespace, **_: Any) -> Any:
        if action.dest != "overrides":
            return FilesCompleter()(prefix)
        return candidates(prefix, parsed_args.overrides or (), parsed_args.config_dir)

    parser = argparse.ArgumentParser(prog="distopt")
    subparsers = parser.add_subparsers()
    for name, module in commands.items():
        module.add_arguments(subparsers.add_parser(name, help=module.HELP))
    autocomplete(parser, always_complete_options=False, default_completer=values)  # type: ignore[arg-type]


def candidates(prefix: str, earlier: Sequence[str] = (), folder: str | None = None) -> list[str]:
    """Return the overrides that begin with `prefix`; keys are those of the choices among `earlier` ones."""
    from distopt.config.overrides import GROUPS, choices, compose, keys

    key, sign, value = prefix.partition("=")
    try:
        if sign:
            head = prefix.removesuffix(value.rpartition(",")[2])
            found = [head + name for name in choices(key, folder)] if key in GROUPS else []
        else:
            chosen = [word.partition(",")[0] for word in earlier if word.partition("=")[0] in GROUPS]
            every = [each for each in keys(compose(chosen, folder)) if each.startswith(prefix)]
            nested = [each for each in every if "." in prefix or each.partition(".")[0] not in GROUPS]
            found = [f"{each}=" for each in (*GROUPS, *nested)]
    except DistoptError:  # the command itself will report it
        return []
    return [each for each in dict.fromkeys(found) if each.startswith(prefix)]
