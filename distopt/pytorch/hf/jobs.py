"""Runs the jobs of `library`, which need torch, in a process of their own, and caches their results."""

import atexit
import hashlib
import json
import signal
import sys
import tempfile
from collections.abc import Callable, Mapping
from functools import cache
from importlib.metadata import version
from pathlib import Path
from typing import Any

from distopt.errors import ConfigError, unwritten
from distopt.pytorch.hf.job_process import JobProcess
from distopt.pytorch.hf.layout import PROBLEM
from distopt.system.files import folders, hub

CODE = ("pytorch/**/*.py", "adapters/*.py")  # that a cached result depends on
_waiting: list[JobProcess] = []


def root() -> Path:
    """Return the folder of the cache."""
    return folders.cache("models")


def cached(
    job: str,
    settings: Mapping[str, Any],
    arguments: Mapping[str, Any] | None = None,
    before: Callable[[], None] = lambda: None,
) -> Path:
    """Return the folder with a job's result; unless it is cached, call `before` and do the job. Raises ConfigError."""
    hub.require_extra()
    asked = json.dumps([job, hub.identified(settings), arguments, _code()], sort_keys=True)
    folder = root() / f"{job}-{hashlib.sha256(asked.encode()).hexdigest()[:24]}"
    if folder.is_dir():
        return folder
    before()
    try:
        root().mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=root(), prefix=".partial-") as partial:
            run(job, settings, Path(partial), arguments)
            Path(partial).rename(folder)
    except OSError as error:
        if not folder.is_dir():  # else another process was faster
            raise ConfigError(f"model=hf: {unwritten(error)} with XDG_CACHE_HOME") from None
    return folder


def run(job: str, settings: Mapping[str, Any], folder: Path, arguments: Mapping[str, Any] | None = None) -> None:
    """Do a job in a folder: in this process if it has torch already. Raises ConfigError."""
    given = json.dumps([job, settings, str(folder.absolute()), arguments or {}])
    if "torch" in sys.modules:
        from distopt.pytorch.hf import library

        library.main(given)
        code = 0
    else:
        code = _run_in_child(given, keep=job == "describe")  # a conversion follows once the data are read
    if (folder / PROBLEM).is_file():
        raise ConfigError((folder / PROBLEM).read_text(encoding="utf-8"))
    if code:
        how = "was killed; it may need more memory" if code < 0 else "failed with the error above"
        raise ConfigError(f"model.id={settings['id']}: the process that loads it {how}")


def _run_in_child(given: str, *, keep: bool) -> int:
    """Do a job in the waiting process or a new one, and return its exit code; with `keep` it waits for the next job."""
    try:
        process, has_waited = _waiting.pop(), True
    except IndexError:
        process, has_waited = JobProcess(), False
    is_done = process.run(given)
    if is_done and keep:
        _waiting.append(process)
        return 0
    code = process.close()
    if has_waited and not is_done and code in (0, -signal.SIGINT):  # it had ended before the job came
        return _run_in_child(given, keep=keep)
    return 0 if is_done else code or 1


@atexit.register
def _close_waiting() -> None:
    while _waiting:
        _waiting.pop().close()


@cache
def _code() -> list[str]:
    package = Path(__file__).parents[2]
    sources = b"".join(path.read_bytes() for pattern in CODE for path in sorted(package.glob(pattern)))
    return [hashlib.sha256(sources).hexdigest(), *map(version, ("torch", "transformers", "peft"))]
