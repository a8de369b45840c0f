"""One attempt to make runs: claimed first, so that no other process makes them too."""

import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from omegaconf import DictConfig
from rich.console import Console

from distopt import config as configuration
from distopt import plugins
from distopt.errors import DistoptError, UnwritableError, unwritten
from distopt.launchers.failures import is_own_failure
from distopt.runner import run as runner
from distopt.runner.contents import select_current
from distopt.runner.finished import History, Past, claim
from distopt.runs import provenance
from distopt.runs.environment import list_secrets
from distopt.runs.recorder import RESERVED
from distopt.runs.stops import Cause, Stop
from distopt.settings import changed, numbers
from distopt.system import secrets
from distopt.system.files.lock import Claim, is_free
from distopt.system.files.rescue import require_writable, retry_write
from distopt.system.signals import Interrupt

if TYPE_CHECKING:
    from distopt.runs.results import Run


class Job(NamedTuple):
    """A run to make."""

    label: str  # what sets it apart from the other runs of the sweep
    config: DictConfig
    plain: dict[str, Any]  # the same, checked
    fingerprint: str
    family: str  # the fingerprint without seed and numbers
    programs: str  # what it compiles
    workload: str
    code: str
    output: str  # of the sweep, also where the configuration is that of a run to go on with
    folder: Path | None = None  # of a run with a name, which must be there: others may learn from it
    after: tuple[Path, ...] = ()  # folders of other runs, which must have ended before this one begins

    @classmethod
    def of(cls, label: str, config: DictConfig) -> "Job":
        """Check a configuration and return its job; raises ConfigError."""
        plain = configuration.validate(config)
        family = configuration.fingerprint(changed(plain, {"seed": None, **dict.fromkeys(numbers(plain))}))
        marks = configuration.fingerprint(plain), family, configuration.programs(plain), configuration.workload(plain)
        folder = Path(plain["output"]).absolute() / plain["name"] if plain["name"] else None
        after = tuple(Path(configuration.located(plain)[key]) for key in ("teacher", "init_from") if plain[key])
        code = provenance.code_of(plain)
        return cls(label, config, plain, *marks, code, str(plain["output"]), folder, after)

    def continuing(self, folder: Path) -> "Job":
        """Return the job that resumes an earlier attempt at this one."""
        config = configuration.continuing(self.config, folder)
        return self._replace(config=config, plain=configuration.validate(config))

    def history(self) -> History:
        """Return what there is of the run by now."""
        return History([self.output], self.fingerprint, self.folder)

    def answer(self, history: History) -> Past | None:
        """Return a run that ended by itself of the same configuration, code and inputs."""
        return select_current(history.list_finished(self.fingerprint, self.folder), self.plain, self.code)

    def find_resumable(self, history: History) -> Past | None:
        """Return such a run that was cut off, and can be resumed."""
        return select_current(history.list_resumable(self.fingerprint, self.folder), self.plain, self.code)

    @property
    def sources(self) -> tuple[str, ...]:
        """The names of the user's code. Two files of one name have one fingerprint, but may load other inputs."""
        return tuple(plugins.named(self.plain).values())

    def claim(self) -> Claim:
        """Return a lock on making the run; another process may have it."""
        return claim(self.output, self.fingerprint, self.code)

    @property
    def free(self) -> bool:
        """Whether nobody is making the run."""
        attempt = self.claim()
        attempt.release()
        return attempt.taken


class Made(NamedTuple):
    """The results of runs that were made together; some may have been found, made by another process meanwhile."""

    runs: Sequence["Run | Past | Stop | None"]  # or why there are no results; None: the run was not started
    seconds: float = 0.0
    elsewhere: bool = False  # another process is making them
    signalled: bool = False  # a stop signal came, possibly after their training had ended

    @property
    def interrupted(self) -> bool:
        """Whether a signal asked to stop while they were made."""
        ended = (run.status for run in self.runs if run is not None)
        return self.signalled or "interrupted" in ended


def attempt(
    jobs: Sequence[Job],
    console: Console,
    begin: Callable[[], None] = lambda: None,
    said: set[str] | None = None,
    instead: Callable[[Sequence[Job]], Made] | None = None,
) -> Made:
    """Make runs together, but for those that another process has made since the sweep began.

    This process trains them, unless `instead` makes them elsewhere while it holds their claims.

    Raises:
        UnwritableError: their output stays unwritable, so that all later runs would fail too.
    """
    require_output(jobs[0])  # else a claim would lock nothing
    claims: list[Claim] = []
    try:
        for job in jobs:
            claims.append(job.claim())
            if not claims[-1].taken:
                return Made([None] * len(jobs), elsewhere=True)
        found = [_found(job, console, alone=len(jobs) == 1) for job in jobs]
        left = [each for each in found if isinstance(each, Job)]
        if not left:
            return Made([past for past in found if isinstance(past, Past)])
        begin()
        configs = [job.plain for job in left]
        made = instead(left) if instead else carry_out(configs, console, said, Interrupt(listens=True))
        require_output_after(jobs[0], made)
        runs = iter(made.runs)
        return made._replace(runs=[next(runs) if isinstance(each, Job) else each for each in found])
    finally:
        for each in claims:
            each.release()


def require_output(job: Job) -> None:
    """Wait until a job's output has room for a run's folder; raises UnwritableError if the failure lasts."""
    retry_write(partial(require_writable, job.output, RESERVED))


def require_output_after(job: Job, made: Made) -> None:
    """Raise UnwritableError if runs have failed and their output stays unwritable; it names where they are saved."""
    failed = [run for run in made.runs if run is not None and run.status == "failed"]
    if not failed:
        return
    try:
        require_output(job)
    except UnwritableError as error:
        saved = [run.info["reason"] for run in failed if not isinstance(run, Past | Stop)]
        raise UnwritableError("\n".join([str(error), *saved])) from None


def _found(job: Job, console: Console, *, alone: bool) -> Past | Job:
    """Return what another process has made of a job since the sweep began, or the job, to go on where it was cut.

    Runs that train together begin together.
    """
    history = job.history()
    if past := job.answer(history):
        return past
    cut = job.find_resumable(history) if alone else None
    if cut is None:
        _make_way(job, history, console)
        return job
    return job.continuing(cut.folder)


def _make_way(job: Job, history: History, console: Console) -> None:
    """Rename an earlier attempt at a run with a name, which the new one needs; no other process is making it."""
    if job.folder is None or not history.has(job.fingerprint, job.folder) or not is_free(job.folder):
        return
    names = (job.folder.with_name(f"{job.folder.name}-before{n or ''}") for n in count())
    kept = next(name for name in names if not name.exists())
    with suppress(OSError):  # then the run cannot be made, and says why
        job.folder.rename(kept)
        told = f"{job.label}: {job.folder.name} is repeated; what was there is kept as {kept.name}"
        console.print(told, markup=False, soft_wrap=True, highlight=False)


@secrets.concealed()
def carry_out(configs: Sequence[dict[str, Any]], console: Console, said: set[str] | None, interrupt: Interrupt) -> Made:
    """Make runs together; every end but Ctrl-C is a result. If they cannot be made together, each is made alone."""
    started = time.monotonic()
    for config in configs:  # another process may have checked them
        secrets.remember(list_secrets(config))
    try:
        runs = retry_write(partial(runner.run_together, configs, console, interrupt=interrupt, said=said))
        return Made(runs, time.monotonic() - started, signalled=interrupt())
    except Exception as error:  # no bug, here or in a library, may end a long sweep
        stop = explain_failure(error)
    if len(configs) == 1 or interrupt():
        return Made([stop] * len(configs), signalled=interrupt())
    each: list[Run | Past | Stop | None] = []
    for config in configs:  # one of them may be to blame
        made = carry_out([config], console, said, interrupt)
        each += made.runs
        if made.interrupted:
            break
    return Made([*each, *[None] * (len(configs) - len(each))], time.monotonic() - started, signalled=made.signalled)


def explain_failure(error: Exception) -> Stop:
    """Return the stop of a run that an exception has left without results; print the traceback of an unforeseen one."""
    if isinstance(error, DistoptError):
        reason = str(error)
    elif isinstance(error, OSError):
        reason = unwritten(error)
    else:
        traceback.print_exception(error)
        reason = f"{type(error).__name__}: {error}"
    return Stop(Cause.FAILURE, secrets.conceal(reason), is_own=is_own_failure(error))
