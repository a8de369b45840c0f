"""What holds for every run. A law asserts, and returns whether it has applied."""

import json
import random
import re
import signal
from pathlib import Path
from unittest import mock

import numpy as np
import pandas as pd

import distopt
from distopt.config import compose
from distopt.errors import ConfigError
from distopt.launchers.inprocess.loop import TrainingLoop
from distopt.models.norms import BATCHED
from distopt.rules.windows import Judged
from distopt.runner import run as runner
from distopt.runs import checkpoints
from distopt.runs.early_finishers import USED
from distopt.runs.stops import Cause
from distopt.schema import Affects, affects
from distopt.settings import flat, shown
from distopt.training.building import build
from distopt.training.checks.support import CONFLICTS, EXCLUDED, REFUSED
from scripts.references.support import LIMITS
from tests.launchers.ray.replays import run_here
from tests.launchers.ray.threads import command
from tests.laws.draws import ENGINES, NUDGES, read_key, read_topic

ROUNDING = 1e-4  # relative; a larger difference must be one that rounding errors grow to
UNSUITED_VALUE = r"must (be|divide)|a window has|selects none|there (are only|is no worker)|hardly any|nothing says how"
UNSUITED_VALUE += r"|a batch of one|needs (a random|cluster\.)"
#: by reason, the starts of features that rightly change nothing in some runs
IDLE = {
    "they concern an event that need not occur": "on_bad_commit cluster.failures.mean_time_s cluster.stragglers.chance"
    " launcher.on_worker_loss",
    "they are bounds that need not be reached": "epochs steps budget stop. evaluate.min_points evaluate.share"
    " local.clip_norm local.max_norm optimizer.bound optimizer.forget_after optimizer.limit optimizer.most"
    " optimizer.threshold optimizer.trials",
    "they are hardware, which a method need not use and which may take no time": "cluster.network cluster.server"
    " launcher.servers launcher.exchange",
    "the default already chooses by the shards, and equal shards have equal weights": "clients.weighting",
    "it only orders a sum": "micro_batch_size",
}
#: by reason, the starts of warnings whose remedy only the user can decide on
OPEN_CHOICES = {
    "going on without a worker changes the method": "updates waited for failed workers",
    "another period is another method, and the user chose a budget below one": "regions make about",
    "a higher limit trades bias for stability": "optimizer.limit=",
    "without error feedback, a biased compressor loses a part of every commit": "compression.error_feedback=true with",
}
#: settings with which a feature is at work and changes no equation
NEUTRAL = (
    "attack=sign_flip attack.attackers=0",
    "cluster.failures.trace=late.csv",
    "cluster.failures.trace=late.csv launcher.on_worker_loss=continue",
    "compression=ef21 compression.encoder.share=1.0",
    "compression=topk compression.share=1.0",
    "dataset.resident=false",
    "diagnostics=[progress]",
    "evaluate.average=ema",
    "evaluate.every=1 trackers=[tensorboard]",
    "fold=trimmed_mean fold.faulty=0",
    "local.clip_norm=1e30",
    "micro_batch_size=2",
    "on_bad_commit=drop",
    "schedule=cosine schedule.warmup=0 schedule.final=1",
    "schedule=cosine schedule.warmup=0 schedule.final=1 schedule.clock=updates",
)


def train(drawn, *more):
    return distopt.run(drawn.spell(*more))


def train_if_accepted(drawn, *more):
    try:
        return train(drawn, *more)
    except ConfigError:
        return None


def choose(drawn, options):
    """Return an option that only the configuration decides, so that its overrides repeat a violation."""
    return random.Random(f"{drawn.base} {options}").choice(options)


def list_numbers(run, tables):
    numbers = {"weights": np.full(1, np.nan)}
    if (run.folder / "model.npz").exists():
        with np.load(run.folder / "model.npz") as arrays:
            names = sorted(name for name in arrays if not name.startswith("average/"))
            numbers["weights"] = np.concatenate([arrays[name].ravel() for name in names])
    for table in tables:
        columns = getattr(run, table).select_dtypes(["number", "bool"])
        numbers |= {f"{table}.{name}": columns[name].to_numpy(float, na_value=np.nan) for name in columns}
    return numbers


def measure_differences(one, other, tables=("commits", "evals", "events")):
    """Return the relative differences of the weights and of the columns that both runs have, unless they are 0."""
    differences = {"status": float(one.status != other.status)}
    ours, theirs = list_numbers(one, tables), list_numbers(other, tables)
    for name in ours.keys() & theirs.keys():
        is_finite = np.isfinite(ours[name])
        if np.array_equal(is_finite, np.isfinite(theirs[name])):
            a, b = np.float64(ours[name][is_finite]), np.float64(theirs[name][is_finite])
            differences[name] = np.abs(a - b).max(initial=0) / max(np.abs(a).max(initial=0), 1e-3)
        else:
            differences[name] = np.inf
    return {name: float(size) for name, size in sorted(differences.items()) if size}


def assert_close(drawn, run, other, note, tables=("commits", "evals", "events"), ignored=()):
    """Allow ten times what the run differs from itself if its samples are rounded otherwise.

    Signs, ranks and Adam's division are not continuous, so no fixed tolerance holds for all runs.
    """
    differences = measure_differences(run, other, tables)
    differences = {name: size for name, size in differences.items() if size > ROUNDING and name not in ignored}
    stem, precision = Path(run.config["dataset"]["file"]).stem, run.config["model"]["precision"]
    for number in range(NUDGES):
        if differences:
            grown = measure_differences(run, train(drawn, f"dataset.file={stem}-{precision}-{number}.npz"), tables)
            differences = {name: size for name, size in differences.items() if size > 10 * grown.get(name, 0)}
    assert not differences, f"{note}: {differences}"


def is_listed(problem):
    """Return whether `docs/reference/support.md` lists a refusal."""
    reasons = [refusal.reason for refusals in REFUSED.values() for refusal in refusals.values()]
    reasons += [conflict.reason for conflict in CONFLICTS] + [reason for reason, _ in EXCLUDED.values()]
    is_of_value = re.search(UNSUITED_VALUE, problem)
    limits = [
        it for it in LIMITS if any(key in problem for key in it.keys) and any(key in problem for key in it.others)
    ]
    return bool(limits or is_of_value or any(reason in problem for reason in reasons))


def check_totals(drawn, run):
    """The run ends in order, and its summary has the totals of its tables."""
    assert run.status != "failed" or run.info["stall"], run.info["reason"]
    if run.commits.empty:
        return False
    for name in ("samples", "bytes_up", "bytes_down"):
        assert run.summary[name] == run.commits[name].sum(), name
    assert (run.summary["commits"], run.summary["updates"]) == (len(run.commits), run.commits["update"].max())
    if run.finished:
        late = run.commits["samples"][run.commits["accepted"][::-1].cummax()[::-1] == 0].sum()  # they move no weight
        assert 0 <= run.summary["samples"] - run.evals["samples"].iloc[-1] <= late, "samples of the last evaluation"
    if run.finished or (run.folder / "model.npz").exists():
        assert np.isfinite(list_numbers(run, [])["weights"]).all(), "the saved model is not finite"
    return True


def check_budget(drawn, run):
    """No limit is exceeded by over a round. A run uses its budget, unless the user gave each worker its own."""
    config, stop = run.config, run.config["stop"]
    assert run.summary.get("updates", 0) <= (stop["updates"] or np.inf)
    if run.stop and run.stop.cause is Cause.UPDATES:
        assert run.summary["updates"] == stop["updates"], "it ended before stop.updates"
        return True
    if run.stop and run.stop.cause is Cause.SECONDS and not run.info["stall"]:
        assert run.summary["time_s"] >= stop["seconds"], "it ended before stop.seconds"
        return True
    if run.status != "done":
        return False
    asked = config["steps"] * config["batch_size"] * run.info["clients"] if config["steps"] else config["epochs"] * 120
    if (local_epochs := config["clients"]["epochs"]) and not config["steps"]:  # each pass fills its last batch
        sizes, batch = np.array(run.info["shard_sizes"]), config["batch_size"]
        steps = int(local_epochs) * np.ceil(sizes / batch) + np.ceil(local_epochs % 1 * sizes / batch)
        asked = config["epochs"] / local_epochs * steps.sum() * batch
    one_step = run.info["clients"] * config["batch_size"]  # each worker's share is rounded to whole steps
    one_round = run.info["clients"] * run.commits["samples"].max()
    least = USED * asked - (one_round if local_epochs else one_step)  # sampled clients have unequal epochs
    is_chosen = "budget=per_worker" in drawn.spell()
    is_told = is_chosen and any("has used only" in warning for warning in run.info["warnings"])
    used = run.summary["samples"]
    assert (0 if is_told else least) <= used <= asked + one_round + one_step, f"{used} samples of {asked}"
    return True


def check_prediction(drawn, run):
    """`predict` tells the totals of a simulation whose course does not depend on its numbers."""
    stop = run.config["stop"]
    if not run.finished or any(stop[key] for key in ("loss", "accuracy", "target")) or run.summary.get("refused"):
        return False
    if isinstance(build(run.config).budget.until, Judged):
        return False  # only training shows when its windows end
    told = run_here(["predict", *drawn.spell(), "--format", "json"], ".")
    assert told.returncode == 0, told.stderr
    predicted = json.loads(told.stdout)
    names = ("updates", "commits", "samples", "time_s", "bytes_up", "bytes_down")
    pairs = {name: (predicted[name], run.summary[name]) for name in names}
    assert not (wrong := {name: pair for name, pair in pairs.items() if not np.isclose(*pair)}), wrong
    return True


def check_model(drawn, run):
    """The saved model has the validation loss of the last evaluation."""
    if not run.finished or run.config["held_out"] or run.config["model"]["statistics"] == "local":
        return False  # the last two evaluate other samples, and the workers' own models
    with np.load(run.config["dataset"]["file"]) as data:
        chances = distopt.load(run.folder).predict_proba(data["x"])[np.arange(len(data["y"])), data["y"]]
    if chances.min() < 1e-30:
        return False  # float32 no longer holds their logarithms
    tolerance = 2**-6 if run.config["model"]["precision"] == "bf16" else ROUNDING
    loss, evaluated = -np.log(chances).mean(), run.summary["validation_loss_final"]
    assert np.isclose(loss, evaluated, rtol=tolerance), f"it has {loss}, and was evaluated with {evaluated}"
    return True


def check_seed(drawn, run):
    """Equal seeds give equal bits."""
    assert not (differences := measure_differences(run, train(drawn))), differences
    return True


def check_resume(drawn, run):
    """Checkpoints change no bit, and neither does a kill after the first one."""
    saved = train(drawn, f"checkpoint.every={run.summary.get('updates', 0) // choose(drawn, [2, 3, 5]) + 1}")
    assert not (differences := measure_differences(run, saved)), f"with checkpoints: {differences}"
    if not (updates := [int(file.stem) for file in saved.folder.glob("checkpoints/*.json")]):
        return False
    checkpoints.forget(saved.folder, after=min(updates))
    for name in ("summary.json", "model.npz"):
        (saved.folder / name).unlink(missing_ok=True)
    assert not (differences := measure_differences(run, distopt.run(resume=saved.folder))), f"resumed: {differences}"
    return True


def check_signal(drawn, run):
    """After a stop signal, the same command repeats no commit, and ends with the bits of an undisturbed run."""
    if not run.finished or run.summary["updates"] < 3:
        return False
    moment = max(1, run.summary["updates"] // choose(drawn, [2, 3, 5]))  # before that there is nothing to resume
    take_update = TrainingLoop._take_update

    def signal_and_take_update(loop, *given):
        if loop._engine.version >= moment and not loop._interrupted():
            signal.raise_signal(signal.SIGTERM)
        return take_update(loop, *given)

    words = drawn.spell("output=results/signalled")
    with mock.patch.object(TrainingLoop, "_take_update", signal_and_take_update):
        stopped = runner.run(compose(words), signals=True)
    if stopped.finished:  # it was not yet in a state that can be saved
        assert not (differences := measure_differences(run, stopped)), f"not stopped: {differences}"
        return False
    assert stopped.status == "interrupted", stopped.info["reason"]
    resumed = distopt.run(words)
    assert resumed.folder == stopped.folder, "it began anew"
    assert [entry["lost_commits"] for entry in resumed.info["resumed"]] == [0], "it repeated commits"
    differences = measure_differences(run, resumed, ["commits", "events"])
    assert not differences, f"resumed: {differences}"
    return True


def check_warnings(drawn, run):
    """No warning advises another value for a default, unless it names a setting of the user as its cause."""
    chosen = {read_key(word) for word in drawn.spell()} - {"launcher", "optimizer", "workers", "seed"}
    defaults = {key: shown(value) for key, value in flat(run.config).items() if key not in chosen}
    for warning in run.info["warnings"]:
        settings = re.findall(r"([\w.]+)=([^\s,;:]+)", warning)
        advised = {key for key, value in settings if defaults.get(key, value) != value}
        has_cause = any(key in chosen for key, _ in settings)
        assert has_cause or not advised or warning.startswith(tuple(OPEN_CHOICES.values())), warning
    return bool(run.info["warnings"])


def check_engines(drawn, run):
    """The engines agree up to rounding, also on a run that a sweep trains together with another."""
    engine = choose(drawn, [*ENGINES[1:], "seeds"]) if not run.info["vectorized"] else ENGINES[0]
    if engine == "seeds":
        words = drawn.spell(ENGINES[1], f"seed=99,{run.config['seed']}")
        other = next(it for it in distopt.sweep(words, progress=False) if it.config["seed"] != 99)
    else:
        other = train(drawn, "launcher.width=null launcher.share_programs=false", engine)
    if engine == ENGINES[2] and not other.info["vectorized"]:  # its updates cannot be chained
        other = train(drawn, engine := ENGINES[1])
    if other.info["vectorized"] == run.info["vectorized"]:
        return False
    assert not (lone := set(run.commits) ^ set(other.commits)), f"{engine}: only one has the columns {lone}"
    assert_close(drawn, run, other, engine)
    return True


def check_neutral(drawn, run):
    """A neutral setting changes no commit and no weight."""
    words = choose(drawn, NEUTRAL)
    model = run.config["model"]
    if "micro" in words and (model["dropout"] or model["dropout_input"] or model["norm"] in BATCHED):
        return False  # each micro-batch has its own masks and statistics
    sizes = run.info["shard_sizes"], run.commits.get("update", pd.Series()).value_counts()
    if "fold" in words and any(len(set(each)) > 1 for each in sizes):
        return False  # a robust fold gives commits equal weights, and ends with the last full round
    if "evaluate.every" in words and any(run.config["stop"][key] for key in ("loss", "accuracy", "target")):
        return False  # these criteria stop a run at an evaluation
    is_sparse = words.startswith("compression")
    if is_sparse and any(value for key, value in flat(run.config).items() if key.endswith("bytes_per_s")):
        return False  # the indices of its messages take time
    is_taken = drawn.select(read_topic(words)).features or drawn.has_key_of([words])
    if is_taken or not (other := train_if_accepted(drawn, words)):
        return False
    assert_close(drawn, run, other, words, ["commits"], ["commits.bytes_up", "commits.bytes_down"] * is_sparse)
    return True


def check_effect(drawn, run):
    """The last feature changes the run, or a warning names it."""
    idle = tuple(" ".join(IDLE.values()).split())
    idle += ("dataset", "cluster") * (run.info["clients"] == 1)  # the baseline has all samples and an average speed
    features = [it for it in drawn.features if affects(read_key(it), Affects.ROW) and not it.startswith(idle)]
    if not features or not run.finished or not (plain := train_if_accepted(drawn.drop(feature := features[-1]))):
        return False
    key = read_key(feature)
    if set(run.evals) == set(plain.evals) and not measure_differences(run, plain):
        assert any(key in warning for warning in run.info["warnings"]), f"{feature} changes nothing"
    return True


def check_replay(drawn, run):
    """No commit is applied twice, and the replay has the run's bits; that of a vectorized run, up to rounding."""
    if run.commits.empty or not (run.finished or (run.folder / "model.npz").exists()):
        return False  # a diverged run may have no finite model to compare with
    assert not run.commits.duplicated(["worker", "sequence"]).any(), "a commit is applied twice"
    words = ["replay", str(run.folder), *([] if run.info.get("vectorized") else ["--tolerance", "0"])]
    told = command(*words, cwd=Path.cwd()) if drawn.is_real else run_here(words, ".")
    assert told.returncode == 0, told.stdout + told.stderr
    return True


LAWS = {name.removeprefix("check_"): law for name, law in dict(globals()).items() if name.startswith("check_")}
ON_RAY = ("totals", "budget", "warnings", "model", "replay")
CHEAP = ("totals", "budget", "prediction", "model", "seed", "resume", "signal", "warnings")
COSTLY = ("engines", "engines", "effect", "neutral", "replay")  # these compile other programs
