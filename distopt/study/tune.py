"""A tuning from its overrides to its files. Lists of worker counts or clusters make it a study of these workloads."""

import re
from collections.abc import Sequence
from itertools import islice, product
from pathlib import Path

from rich.console import Console

from distopt.config.overrides import parse
from distopt.config.quoting import quoted, single
from distopt.errors import ConfigError
from distopt.files import formats
from distopt.report.summary import write_summary
from distopt.runner.run import is_virtual
from distopt.study.carry_out import Result, recorded, searched, tell_guesses, transferred
from distopt.study.plan import Workload, shared_by
from distopt.tuning import protocol, settings
from distopt.tuning.contenders import contenders, last
from distopt.tuning.result import TuningResult

OUTPUT = "output=tuning"  # apart from other runs, as there are many
LISTS = {"cluster": "wan,stragglers", "workers": "4,8,16"}  # with an example
MOST = 100  # values of a list


def tune(words: Sequence[str], config_dir: str | None = None, console: Console | None = None) -> TuningResult:
    """Tune as `distopt tune` does, and write the table, the main figures and the report beside the runs.

    Args:
        words: the overrides of the command.
        config_dir: the user's own configuration files.
        console: shows a line per trial; None: nothing is shown.

    Raises:
        ConfigError: anything wrong with the overrides, before a run starts.
        Interrupted: by a stop signal; calling this again resumes.
    """
    console = console or Console(quiet=True)
    first, *others = planned = workloads(words, config_dir)
    tell_guesses(first, console)
    if others:
        folder, results = first.folder.parent, _studied(planned, console)
    else:
        found = protocol.tune(first.contenders, first.settings, first.goal, console)
        folder, results = first.folder, [recorded(Result(first, *found))]
    result = TuningResult(folder, [each.record for each in results], first.settings._asdict())
    write_summary(result)
    return result


def _studied(planned: Sequence[Workload], console: Console) -> list[Result]:
    """Tune on every workload for the goal of the first, and then let them try each other's best settings."""
    formats.check_folder("study", planned[0].folder.parent)
    done: list[Result] = []
    for i, workload in enumerate(planned, start=1):
        console.rule(f"{workload.words}, {i} of {len(planned)}", align="left", style="dim")
        if done and workload.settings.share:
            if (target := done[0].goal.target) is None:
                raise ConfigError(
                    f"target={workload.settings.target}: no trial finished with {planned[0].words}; give a value"
                )
            asked, goal = workload.settings._replace(target=target), workload.goal._replace(target=target)
            workload = workload._replace(settings=asked, goal=goal)
        done.append(searched(workload, console))
    return [*transferred(done, console)]


def workloads(words: Sequence[str], config_dir: str | None = None) -> list[Workload]:
    """Return a checked workload for each combination of the listed clusters and worker counts; raises ConfigError."""
    own, rest = settings.read(single(words))
    rest = last([OUTPUT, *rest])
    lists = _lists(rest)
    found: dict[tuple[str | None, str], Workload] = {}
    for place in product(*lists.values()):
        name = "_".join(re.sub(r"[^\w.]+", "-", word) for word in place)
        tuned = contenders([*rest, *place], config_dir)
        config = tuned[0].config()
        if "cluster" in lists and not is_virtual(config):
            raise ConfigError(f"{' '.join(lists['cluster'])}: only simulation uses a cluster model; add launcher=sim")
        folder = Path(config.output) / name
        if place:
            tuned = contenders([*rest, *place, f"output={quoted(str(folder))}"], config_dir)
        shared, goal = shared_by(tuned), protocol.goal_of(tuned, own)
        if "cluster" in lists:  # a file that inherits from a preset has that one's name
            shared["cluster.name"] = place[0].removeprefix("cluster=")
        workload = Workload(name, " ".join(place), tuned, own, goal, {}, shared=shared, folder=folder)
        found[shared.get("cluster.name"), shared["workers"]] = workload
    return sorted(found.values(), key=lambda each: (each.shared.get("cluster.name", ""), int(each.shared["workers"])))


def _lists(words: Sequence[str]) -> dict[str, list[str]]:
    """Return an override for each listed cluster and worker count."""
    found = {}
    for override in parse(words):
        if (key := override.key_or_group) in LISTS and override.is_sweep_override():
            discrete = override.is_choice_sweep() or override.is_range_sweep()
            values = (
                [*islice(override.sweep_string_iterator(), MOST + 1)]
                if discrete and "glob(" not in override.input_line
                else []
            )
            if not 0 < len(values) <= MOST:
                raise ConfigError(f"{override.input_line}: give a list of up to {MOST}, such as {key}={LISTS[key]}")
            found[key] = [f"{key}={value}" for value in values]
    return dict(sorted(found.items()))
