"""A tuning from its overrides, or from a study's file, to its records."""

from collections.abc import Sequence

from rich.console import Console

from distopt import plugins
from distopt.analysis.tuning.result import TuningResult, sort_records
from distopt.analysis.tuning.stored_study import write_study
from distopt.config import request
from distopt.config.identity import contents
from distopt.schema.overrides import Overrides
from distopt.search.study import file
from distopt.search.study.agenda import plan_agenda
from distopt.search.study.carry_out import Result, carry_out
from distopt.search.study.plan import Study, plan
from distopt.search.study.summary import collect_study
from distopt.search.tuning.workload import Workload
from distopt.system.files import formats
from distopt.training.plan.loading import reusing


@plugins.frozen()
@reusing(contents)
def tune(arguments: Sequence[str], config_dir: str | None = None, console: Console | None = None) -> TuningResult:
    """Tune as `distopt tune` does without a study's file.

    Args:
        arguments: the overrides of the command.
        config_dir: the user's own configuration files.
        console: shows warnings and the progress; None: nothing is shown.

    Raises:
        ConfigError: anything wrong with the overrides, before a run starts.
        Interrupted: by a stop signal; calling this again resumes.
    """
    agenda, console = plan_agenda(plan_command(arguments, config_dir)), console or Console(quiet=True)
    if agenda.is_bounded:
        console.print(agenda.describe_runs(), highlight=False)
    results = carry_out(agenda, console)
    records = sort_records([result.record for result in results])
    return TuningResult(agenda.folder, records, results[0].workload.settings._asdict())


def plan_command(arguments: Sequence[str], config_dir: str | None) -> Study:
    """Return the study that a command line is: it has one workload, without a name."""
    return Study(file.read_command(request.parse_request(arguments), config_dir), config_dir)


def build_workloads(overrides: Overrides, config_dir: str | None = None) -> list[Workload]:
    """Return a checked workload for each point of a command line; raises ConfigError."""
    return Study(file.read_command(overrides, config_dir), config_dir).build_curve("")


def plan_study(name: str, arguments: Sequence[str], config_dir: str | None) -> Study:
    """Read and check a study; raises ConfigError, or ResultsError if its folder has a newer format."""
    study = plan(file.read(name, arguments), config_dir)
    formats.check_folder("study", study.output)
    return study


@plugins.frozen()
def run_study(study: Study, console: Console, *, any_code: bool = False) -> TuningResult:
    """Tune on every workload of a study, and store its result after each; see `carry_out`."""
    agenda = plan_agenda(study)

    def store(results: Sequence[Result]) -> None:
        so_far = collect_study(study, agenda, results)
        if so_far.records:
            write_study(so_far)

    return collect_study(study, agenda, carry_out(agenda, console, store, any_code=any_code))
