"""Runs that look as if they had been killed, and their comparison with whole ones."""

import json
from pathlib import Path

from distopt.runs import checkpoints
from distopt.runs.results import Run
from distopt.system.signals import Interrupt


class After(Interrupt):
    """A request to stop that comes once the launcher has asked so often."""

    def __init__(self, questions):
        super().__init__(listens=False)
        self.left = questions

    def __call__(self):
        self.left -= 1
        return self.left < 0


def cut(finished: Run, rows: int = 45, keep: int = 2) -> Path:
    """Leave what a kill would have left after some rows, with the checkpoints of the first so many taken."""
    folder = finished.folder
    for name in ("model.npz", "summary.json"):
        (folder / name).unlink()
    table = finished.commits[:rows]
    table.to_parquet(folder / "commits.parquet")
    (folder / "run.json").write_text(json.dumps(finished.info | {"status": "running"}))
    checkpoints.forget(folder, after=20 * keep)
    return folder


def last_checkpoint(folder: Path) -> int:
    return max((int(path.stem) for path in folder.glob("checkpoints/*.json")), default=0)


def assert_equal(one: Run, other: Run) -> None:
    """Check that nothing but times and names of the two runs differs."""
    assert repr(one.commits.to_dict("records")) == repr(other.commits.to_dict("records"))
    assert repr(one.evals.to_dict("records")) == repr(other.evals.to_dict("records"))
    assert one.summary == other.summary
    assert (one.folder / "model.npz").read_bytes() == (other.folder / "model.npz").read_bytes()
    kept = ("status", "reason", "seed", "fingerprint", "code")
    assert [one.info[key] for key in kept] == [other.info[key] for key in kept]
