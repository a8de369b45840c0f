"""`distopt replay`: repeat a recorded run and compare the final center bit by bit, or by its distance.

On GPUs sums have no fixed order. Workers that add up their commits among themselves (`launcher.exchange=allreduce`)
have one, which is not that of the replay, so that last bits may differ. So do those of windows that were computed
together in virtual time: a replay computes one at a time, as real workers do. If training has amplified that rounding,
the simulation is repeated in its own engine, and must give the recorded order and center.
"""

import argparse
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from distopt.commands import finite
from distopt.migrations.settings import is_older
from distopt.schema.run import RELEASE
from distopt.system.terminal import say

if TYPE_CHECKING:
    import numpy as np

    from distopt.runs.results import Run

HELP = "repeat a run in its recorded commit order; exit 0 only if the final center is the same"
#: distance of the centers over their norm, up to which a replay counts as the same if sums were taken in another order:
#: rounding errors stay far below it, and a lost commit moves a center by more
ROUNDED = 1e-4
ORDER = ("update", "worker", "staleness", "steps")  # the columns that a simulation must repeat


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `distopt replay`."""
    parser.add_argument("folder", metavar="DIR", help="the folder of a run")
    parser.add_argument(
        "--tolerance",
        metavar="T",
        type=partial(finite, least=0),
        help="relative L2 distance of the final centers to accept; default: 0, which means every bit, and "
        f"{ROUNDED} for runs of other releases or library versions, on GPUs, with launcher.exchange=allreduce, of "
        "workers with several actors and over two devices, and of small models in simulation",
    )
    parser.add_argument(
        "--trust-code", action="store_true", help="run the unpackaged code (module:attribute) that a foreign run names"
    )


def main(args: argparse.Namespace) -> int:
    """Replay the run, compare the final centers and print the result; return 0 only if they are the same.

    They are if every bit is, or if their distance is within the tolerance.
    """
    from distopt.system import process

    process.set_up()
    from distopt.errors import DistoptError, ResultsError
    from distopt.launchers.replay import use_threads_of
    from distopt.runs import moved, results, trust
    from distopt.training.worker import devices

    recorded = results.load(args.folder)
    if not (recorded.folder / "model.npz").is_file():
        raise ResultsError(f"{recorded.folder}: has no model.npz to compare with; the run is {recorded.status}")
    if recorded.commits.empty:
        raise ResultsError(f"{recorded.folder}: has no commits to repeat; the run is {recorded.status}")
    use_threads_of(recorded)  # now, since building some experiments computes
    config = moved.relocate(recorded.config, recorded.folder, recorded.info.get("contents") or {})
    config |= {"checkpoint": {"every": None, "seconds": None}, "resume": None, "name": None}
    config |= {"trackers": [], "trackers_output": None}
    if args.trust_code:
        config["trust_code"] = True
    else:
        trust.require(recorded.folder, config, "--trust-code")
    simulated_again = _has_other_programs(recorded) and recorded.status in ("done", "stopped", "diverged")
    if simulated_again:
        devices.request_cpu_devices(config)  # before the first repetition starts JAX
    try:
        verdict = _repeat(recorded, config | _follow_trace(recorded), args.tolerance)
        if simulated_again and not verdict.accepted:
            in_own_engine = _repeat(recorded, config, args.tolerance)
            verdict = in_own_engine if in_own_engine.same_order else verdict
    except DistoptError as error:
        if not is_older(recorded.config):
            raise
        verdict = _reject(recorded, f"it cannot be repeated ({error})")
    say(verdict.text)
    return 0 if verdict.accepted else 1


class Verdict(NamedTuple):
    """How a repetition compares with its run."""

    accepted: bool
    text: str
    same_order: bool = True


def _reject(recorded: "Run", finding: str, doubt: str | None = None) -> Verdict:
    """Return the verdict on a repetition that is unlike its run; a `doubt` says why that need not be a fault."""
    if is_older(recorded.config):
        release = recorded.config["release"]
        doubt = f"the run is of release {release}, and {RELEASE} may have corrected its results; see the changelog"
    return Verdict(False, f"inconclusive: {finding}; {doubt}" if doubt else f"different: {finding}")


def _is_vectorized(run: "Run") -> bool:
    """Return whether a simulation computed windows together."""
    return bool(run.info.get("vectorized"))


def _has_other_programs(run: "Run") -> bool:
    """Return whether a simulation was compiled otherwise than its replay, and so may round differently."""
    return _is_vectorized(run) or bool(run.config["launcher"].get("share_programs"))


def _follow_trace(recorded: "Run") -> dict[str, Any]:
    """Return the settings with which a run's windows are computed one by one, in its recorded order."""
    over = {"devices_per_worker": recorded.config["launcher"].get("devices_per_worker", 1)}
    launcher = {"name": "replay", "trace": str(recorded.folder.resolve()), **over}
    # The trace ends where the run ended, so the criteria that ended it need not be evaluated. But the number of
    # updates decides the length of schedules.
    stop = dict.fromkeys(("seconds", "accuracy", "loss", "metric", "target"))
    stop["updates"] = (recorded.config.get("stop") or {}).get("updates")
    evaluate = {**recorded.config.get("evaluate", {}), "points": 1, "every": None}
    return {"launcher": launcher, "stop": stop, "evaluate": evaluate}


def _repeat(recorded: "Run", config: dict[str, Any], tolerance: float | None) -> Verdict:
    """Train with the run's own code in a temporary folder, and compare the final centers."""
    import tempfile

    from distopt import plugins
    from distopt.errors import ResultsError
    from distopt.runner import run as runner
    from distopt.runs import code
    from distopt.training.pipeline import statistics
    from distopt.training.pipeline.statistics import STATE

    with tempfile.TemporaryDirectory(prefix="distopt-") as folder:
        with plugins.frozen(code.copies(recorded.folder, config)):
            replayed = runner.run(config | {"output": folder})
        if not (replayed.finished or replayed.status == recorded.status == "diverged"):
            raise ResultsError(f"{recorded.folder}: the replay ended as {replayed.status}: {replayed.info['reason']}")
        old, new = (_center(folder) for folder in (recorded.folder, replayed.folder))
        # State that no commit carried follows from the parameters, and earlier releases did not save it.
        carried = set() if statistics.read_mode(recorded.config) == "recompute" else set(old)
        old, new = ({k: a for k, a in c.items() if k in carried or not k.startswith(STATE)} for c in (old, new))
        shapes, replayed_shapes = ({name: array.shape for name, array in sorted(c.items())} for c in (old, new))
        if shapes != replayed_shapes:
            return _reject(recorded, f"parameters {shapes} recorded, {replayed_shapes} replayed")
        verdict = _compare(recorded, replayed, [(old[name], new[name]) for name in old], tolerance)
        recorded_order, replayed_order = (
            [list(run.commits.get(column, ())) for column in ORDER] for run in (recorded, replayed)
        )
    return verdict._replace(same_order=recorded_order == replayed_order)


def _compare(
    recorded: "Run", replayed: "Run", pairs: "list[tuple[np.ndarray, np.ndarray]]", most: float | None
) -> Verdict:
    """Return how far the arrays of two final centers are apart, and whether that counts as the same."""
    import numpy as np

    commits = len(recorded.commits)
    if all(a.tobytes() == b.tobytes() for a, b in pairs):
        return Verdict(True, f"identical: {commits} commits replayed, every bit of the final center is the same")
    devices = [_devices(run) for run in (recorded, replayed)]
    reordered = _has_other_programs(recorded) or _sums_in_another_order(recorded) or devices[0] - {"cpu"}
    upgraded = recorded.info.get("code") != replayed.info["code"]
    upgraded |= any("previous" in entry for entry in recorded.info.get("resumed", []))
    tolerance = most if most is not None else ROUNDED if reordered or upgraded else 0
    pairs = [_clear_shared_infinities(a, b) for a, b in pairs]
    gap = max(float(np.max(np.abs(a - b))) for a, b in pairs)
    apart = sum(float(np.sum(np.square(a - b, dtype=np.float64))) for a, b in pairs)
    share = (apart / sum(float(np.sum(np.square(a, dtype=np.float64))) for a, _ in pairs)) ** 0.5
    told = f"{commits} commits replayed, the final centers differ by up to {gap:.3g}, by {share:.2g} of their norm"
    note = "; the run was computed by other code or library versions" if upgraded else ""
    if share <= tolerance:
        return Verdict(True, f"alike: {told}, within the tolerance of {tolerance:g}{note}")
    if devices[0] != devices[1]:
        told += f"; the run was on {' and '.join(sorted(devices[0]))}, its replay on {' and '.join(sorted(devices[1]))}"
    on_gpu = bool((devices[0] | devices[1]) - {"cpu"})
    return _reject(recorded, told + note, _explain_rounding(recorded, on_gpu=on_gpu) if most is None else None)


def _clear_shared_infinities(a: "np.ndarray", b: "np.ndarray") -> "tuple[np.ndarray, np.ndarray]":
    """Return two arrays with zeros where both have the same infinity, as in a mask."""
    import numpy as np

    from distopt.trees import mark_infinite

    is_shared = mark_infinite(a) & (a == b)
    return np.where(is_shared, 0, a), np.where(is_shared, 0, b)


def _sums_in_another_order(run: "Run") -> bool:
    """Return whether collectives between a run's processes add as one process does not; two terms have one order."""
    launcher = run.config["launcher"]
    if launcher["name"] != "ray" or launcher.get("devices_per_worker", 1) <= 2:
        return run.all_reduced
    may_have_had_teams = launcher.get("actors_per_worker", 1) > 1 or bool(run.info.get("resumed"))
    return run.all_reduced or may_have_had_teams


def _explain_rounding(recorded: "Run", *, on_gpu: bool) -> str | None:
    """Return why no repetition rounds as the run did, and the remedy; None if one does."""
    if on_gpu and recorded.config.get("matmul_precision") not in ("highest", "float32"):
        return "TF32 rounding alone can do that, so repeat with matmul_precision=highest"
    if on_gpu or _sums_in_another_order(recorded):
        return "the run added in another order, and training can amplify that rounding so far, so repeat a shorter run"
    if _is_vectorized(recorded) and (recorded.info.get("trained_together") or recorded.status == "interrupted"):
        cause = "was interrupted" if recorded.status == "interrupted" else "was vectorized together with others"
        return f"the run {cause}, and training can amplify rounding that far, so repeat it with launcher.width=1"
    return None


def _devices(run: "Run") -> set[str]:
    """Return what a run computed on; runs of earlier versions in virtual time do not tell, and count as on a CPU."""
    told = [actor.get("device") for actor in run.info.get("actors") or []] or [run.info.get("device")]
    return {str(device or "cpu") for device in told}


def _center(folder: Path) -> "dict[str, np.ndarray]":
    from distopt.errors import ResultsError
    from distopt.system.files.npz import read_arrays
    from distopt.system.files.untrusted import BROKEN, reason

    path = folder / "model.npz"
    try:
        arrays = read_arrays(path)
    except BROKEN as error:
        raise ResultsError(f"{path}: cannot be read ({reason(error)}); repeat the run") from None
    if strange := [name for name, array in arrays.items() if array.dtype.kind not in "fiub"]:
        raise ResultsError(f"{path}: array {', '.join(strange)} does not hold numbers; repeat the run")
    return {name: array.astype("int8") if array.dtype.kind == "b" else array for name, array in arrays.items()}
