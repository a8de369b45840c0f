"""Sweeps through a Hydra launcher plugin, such as submitit or joblib: one job for each run that is not finished."""

import json
import signal
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from omegaconf import DictConfig
from rich.console import Console

from distopt import plugins
from distopt.config.overrides import composing
from distopt.errors import ConfigError, DistoptError
from distopt.runner.attempts import Job, Made, attempt, require_output
from distopt.runs import results
from distopt.runs.environment import conceal_config
from distopt.runs.stops import Cause, Stop
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import quoted
from distopt.system import process, signals
from distopt.system.files.atomic import write_atomically
from distopt.system.files.bundle import Bundle
from distopt.system.files.rescue import open_output, retry_write
from distopt.system.files.untrusted import reason

UNTOLD = "its job ended without a result; see the launcher's logs"


class Plugin(NamedTuple):
    """A launcher, by the configuration that selects it."""

    chosen: tuple[str, ...]  # overrides that choose files or set Hydra's own keys
    folder: str | None  # the user's configuration files
    name: str  # of the primary configuration

    def launch(self, jobs: Sequence[Job]) -> list[Made]:
        """Launch jobs and wait for all. Each reads its configuration below `output`, which all nodes must see.

        Raises:
            ConfigError: the launcher cannot be made, or starts no job.
            UnwritableError: the output stays unwritable.
        """
        open_output(jobs[0].output)
        require_output(jobs[0])
        place = retry_write(partial(_store_jobs, jobs))
        untold = f"{UNTOLD} in {place.parent}"
        try:
            self._launch(place, len(jobs))
        except KeyboardInterrupt:
            return [_made(place / f"{i}.end.json", job, None)._replace(signalled=True) for i, job in enumerate(jobs)]
        except DistoptError:
            raise
        except Exception as error:  # plugins raise their own errors, for the first job that fails
            require_output(jobs[0])
            if not any(place.glob("*.end.json")) and not any(job.answer(job.history()) for job in jobs):
                told = f"no job has a result ({reason(error)}); see {place.parent}"
                raise ConfigError(f"hydra/launcher: {told}") from None
            untold = f"{untold} (its first error: {reason(error)})"
        return [_made(place / f"{i}.end.json", job, Stop(Cause.FAILURE, untold)) for i, job in enumerate(jobs)]

    def _launch(self, place: Path, count: int) -> None:
        from hydra._internal.callbacks import Callbacks
        from hydra.core.global_hydra import GlobalHydra
        from hydra.core.plugins import Plugins
        from hydra.types import HydraContext, RunMode

        with composing(self.chosen, self.folder) as words:
            loader = GlobalHydra.instance().config_loader()
            own = [f"hydra.sweep.dir={quoted(str(place))}", *words]
            config = loader.load_configuration(self.name, own, RunMode.MULTIRUN)
            context = HydraContext(loader, Callbacks(config))
            task = partial(_run, str(place), str(Path.cwd()), plugins.held())
            launcher = Plugins.instance().instantiate_launcher(context, task, config)
            files = Overrides.parse(words).without("hydra").to_args()
            with _awaiting_all_jobs() if "submitit" in type(launcher).__module__ else nullcontext():
                launcher.launch([[*files, f"+job={i}"] for i in range(count)], initial_job_idx=0)


def _store_jobs(jobs: Sequence[Job]) -> Path:
    """Write the label and the configuration of each job into a new folder, and return that."""
    sweeps = Path(jobs[0].output).absolute() / ".sweeps"
    sweeps.mkdir(exist_ok=True)
    place = Path(tempfile.mkdtemp(prefix="jobs-", dir=sweeps))
    for i, job in enumerate(jobs):
        (place / f"{i}.json").write_text(json.dumps([job.label, conceal_config(job.plain)]))
    return place


@contextmanager
def _awaiting_all_jobs() -> Iterator[None]:
    """Defer the first error of submitit's jobs to the end of a block, so that Hydra waits for all of them."""
    import submitit

    errors: list[Exception] = []
    await_results = submitit.Job.results

    def await_end(job: Any) -> list[Any]:
        try:
            return await_results(job)
        except Exception as error:  # the job has ended without a result
            errors.append(error)
            return [None]

    submitit.Job.results = await_end  # type: ignore[method-assign, assignment]
    try:
        yield
    finally:
        submitit.Job.results = await_results  # type: ignore[method-assign]
    if errors:
        raise errors[0]


def _run(place: str, working: str, code: Mapping[str, Bundle], config: DictConfig) -> None:
    """Make one run in a job. If a signal stops it, the launcher may requeue the job, which then resumes.

    After SIGTERM the scheduler decides on that. The job then leaves no result, so the launcher asks the scheduler.
    """
    with signals.passed_on() as received, plugins.frozen(code):
        made = _attempt(place, working, config)
    if made.interrupted and signal.SIGTERM in received:
        sys.exit(128 + signal.SIGTERM)


def _attempt(place: str, working: str, config: DictConfig) -> Made:
    """Make the run, and write down how it ended."""
    process.set_up()
    label, settings = json.loads(Path(place, f"{config.job}.json").read_text())
    with chdir(working):
        made = attempt([Job.of(label, DictConfig(settings))], Console(quiet=True))
    (run,) = made.runs
    told = {"reason": run and run.reason} if isinstance(run, Stop | None) else {"folder": str(run.folder)}
    ended = told | {"seconds": made.seconds, "elsewhere": made.elsewhere}
    retry_write(partial(write_atomically, Path(place, f"{config.job}.end.json"), json.dumps(ended).encode()))
    return made


def _made(path: Path, job: Job, otherwise: Stop | None) -> Made:
    """Return what a job has written down, or else its finished run, or `otherwise`; None: it has not started."""
    if not path.is_file():
        past = job.answer(job.history())
        return Made([results.load(past.folder) if past else otherwise])
    told: dict[str, Any] = json.loads(path.read_text())
    if "folder" in told:
        return Made([results.load(told["folder"])], told["seconds"])
    stop = None if told["reason"] is None else Stop(Cause.FAILURE, told["reason"])
    return Made([stop], told["seconds"], told["elsewhere"])
