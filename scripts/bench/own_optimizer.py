"""What a tuning costs if its optimizer comes from a Python file or from `--config-dir`, and not from the package."""

import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from importlib import resources
from pathlib import Path

import yaml

from scripts.bench.tools import Line, in_turns

TUNE = ["launcher=sim", "model=logistic", "epochs=10", "target=0.8", "trials=12", "seeds=1", "final_seeds=2"]
FILE = """
import distopt
from distopt.optimizers import diloco

@distopt.tunable(**{tune!r})
def mine(*, learning_rate={learning_rate}, momentum={momentum}):
    return diloco.diloco(learning_rate=learning_rate, momentum=momentum)
"""


def own_optimizer(data: Path, times: int = 3) -> Iterator[Line]:
    """Tune DiLoCo under three names. Its runs are short and compiled before, so that any overhead shows."""
    folder = Path(tempfile.mkdtemp(dir=data.parent))
    packaged = resources.files("distopt.conf").joinpath("optimizer/diloco.yaml").read_text(encoding="utf-8")
    settings = yaml.safe_load(packaged)
    (folder / "mine.py").write_text(FILE.format(**settings))
    (folder / "optimizer").mkdir()
    (folder / "optimizer" / "mine.yaml").write_text(packaged, encoding="utf-8")

    def seconds(*words: str) -> float:
        fixed = f"optimizer.window={settings['window']}", f"output={tempfile.mkdtemp(dir=folder)}"
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(
            [sys.executable, "-m", "distopt", "tune", *TUNE, *fixed, *words], check=True, capture_output=True
        )
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime

    reference = partial(seconds, "optimizer=diloco")
    reference()  # fills the cache of compiled programs
    ways = {"a file": [f"optimizer={folder}/mine.py"], "--config-dir": ["optimizer=mine", f"--config-dir={folder}"]}
    for way, words in ways.items():
        ratio, detail = in_turns(partial(seconds, *words), reference, 1, "processor s", times)
        yield Line(f"tune: optimizer from {way} over the packaged one", ratio, "ratio", "<= 1.2", detail)
