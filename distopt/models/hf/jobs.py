"""Runs the jobs of `library`, which need torch, in a process that ends with them, and caches their results."""

import hashlib
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from functools import cache
from importlib.metadata import version
from pathlib import Path
from typing import Any

from distopt.errors import ConfigError, unwritten
from distopt.models.hf.layout import PROBLEM
from distopt.system.files import folders, hub

CODE = ("models/hf", "adapters/pytorch", "adapters/aten")  # that a cached result depends on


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
    given = json.dumps([job, settings, str(folder), arguments or {}])
    if "torch" in sys.modules:
        from distopt.models.hf import library

        library.main(given)
        code = 0
    else:
        program = f"import sys; sys.path[:] = {sys.path!r}; from distopt.models.hf.jobs import serve; serve()"
        code = subprocess.run([sys.executable, "-c", program], input=given, text=True, check=False).returncode
    if (folder / PROBLEM).is_file():
        raise ConfigError((folder / PROBLEM).read_text(encoding="utf-8"))
    if code:
        how = "was killed; it may need more memory" if code < 0 else "failed with the error above"
        raise ConfigError(f"model.id={settings['id']}: the process that loads it {how}")


def serve() -> None:
    """Do the job on the standard input. Ctrl-C also reaches the parent, which reports it."""
    import signal

    from distopt.system import gpus

    signal.signal(signal.SIGINT, signal.SIG_DFL)
    gpus.withhold()
    from distopt.models.hf import library

    library.main(sys.stdin.read())


@cache
def _code() -> list[str]:
    package = Path(__file__).parents[2]
    sources = b"".join(path.read_bytes() for part in CODE for path in sorted((package / part).glob("*.py")))
    return [hashlib.sha256(sources).hexdigest(), *map(version, ("torch", "transformers", "peft"))]
