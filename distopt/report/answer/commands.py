"""The best settings of a ranking, as commands that repeat a stored run."""

import re
import shlex
from collections.abc import Iterator, Sequence

from distopt.analysis.goal import Goal
from distopt.analysis.repeat import repeat_run
from distopt.analysis.standings import Place, Ranking
from distopt.report.answer.wording import name_row, name_workload
from distopt.report.labels import Names
from distopt.system.terminal import wrapped

#: a tuning has its own seeds, folder and processes, and would not search a learning rate that it is given
_ONLY_OF_SWEEPS = re.compile(r"seeds?|name|output|hydra[./].*|local\.learning_rate")


def list_commands(ranking: Ranking, names: Names) -> Iterator[tuple[str, str]]:
    """Yield a title and the command for each contender and workload whose setting was chosen."""
    for standings in ranking.workloads:
        for place in filter(_has_chosen_setting, standings.places):
            title = ", ".join(filter(None, [name_row(place.name, [standings], names), name_workload(standings, names)]))
            yield title, shlex.join(_repeat_setting(place)) or _describe_removed(place, names)


def format_best_commands(ranking: Ranking, names: Names, width: int, room: int) -> list[str]:
    """Return a heading and the command for each workload's leader; only the first if all exceed `room` lines."""
    leaders = []
    for standings in ranking.workloads:
        simplest = min(standings.leaders, key=lambda place: len(place.entry.selection.special_cases), default=None)
        if simplest and _has_chosen_setting(simplest):
            leaders.append((name_workload(standings, names), simplest))
    lines = []
    for workload, place in leaders:
        lines.append(f"Best setting on {workload}" if workload else "Best setting")
        lines += _format_command(place, names, width)
        if len(lines) > room and len(leaders) > 1:
            workload, place = leaders[0]
            heading = f"Best setting on {workload} ({len(leaders) - 1} more in the report)"
            return [heading, *_format_command(place, names, width)]
    return lines


def spell_tuning(options: Sequence[str], overrides: Sequence[str], goals: Sequence[Goal]) -> list[str]:
    """Return the command that tunes the methods of a sweep for the goal of its table, given the sweep's arguments."""
    by_key = {word.partition("=")[0].lstrip("+~"): word for word in overrides}
    kept = [word for key, word in by_key.items() if not _ONLY_OF_SWEEPS.fullmatch(key)]
    targets = {goal.target for goal in goals}
    if "target" not in by_key and len(targets) == 1 and None not in targets:
        kept.append(f"target={targets.pop()}")
    return ["distopt", "tune", *options, *kept]


def _format_command(place: Place, names: Names, width: int) -> list[str]:
    if command := _repeat_setting(place):
        return list(wrap_command(command, width))
    return wrapped(f"  {_describe_removed(place, names)}", width, "    ")


def wrap_command(words: Sequence[str], width: int) -> Iterator[str]:
    """Yield the indented lines of a command, which a shell joins."""
    line = " "
    for word in map(shlex.quote, words):
        if line.strip() and len(f"{line} {word} \\") > width:
            yield f"{line} \\"
            line = "   "
        line += f" {word}"
    yield line


def _repeat_setting(place: Place) -> list[str]:
    return repeat_run(place.entry.selection.run, place.entry.selection.keys)


def _has_chosen_setting(place: Place) -> bool:
    selection = place.entry.selection
    return selection.tried > (0 if selection.searches else 1) and place.entry.seeds > 0


def _describe_removed(place: Place, names: Names) -> str:
    contender, setting = names.name_contender(place.name), place.entry.selection.setting
    return f"No command, since the runs were removed. {contender} had {setting or 'its defaults'}"
