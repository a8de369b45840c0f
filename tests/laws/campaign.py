"""Checks the laws on drawn configurations, and goes on after a violation. A batch has every optimizer."""

import argparse
import io
import json
import shutil
import tempfile
import traceback
from collections import Counter
from contextlib import chdir, nullcontext, redirect_stderr
from pathlib import Path

from hypothesis import Phase, given, seed, settings

from distopt.config import choices
from distopt.errors import ConfigError
from tests.launchers.ray import threads
from tests.laws.draws import configurations, read_topic, variations, write_inputs
from tests.laws.laws import CHEAP, COSTLY, LAWS, ON_RAY, choose, is_listed, train


def draw_one(strategy, label):
    found = []
    seed(label)(settings(max_examples=1, phases=[Phase.generate])(given(strategy)(lambda drawn: found.append(drawn))))()
    return found[0]


def judge(drawn, names):
    """Return the record of a draw. By law, it has whether that applied and held, or else the text of the violation.

    A feature that is refused is dropped, and the rest trains.
    """
    record = {"drawn": drawn, "refusals": [], "laws": {}}
    try:
        run = train(drawn)
    except ConfigError as error:
        named = [it for it in drawn.features if any(word in str(error) for word in it.split())]
        suspects = named or [it for it in drawn.features if read_topic(it) in str(error)]
        if not suspects or not all(map(is_listed, error.problems)):
            record["laws"]["refusal"] = f"unlisted, or names no feature: {error}"
        else:
            record = judge(drawn.drop(suspects[-1]), names)
            record["laws"].setdefault("refusal", True)
        record["refusals"].append([drawn, error.problems])
        return record
    except Exception:
        return record | {"laws": {"totals": traceback.format_exc()}}
    for name in filter(LAWS.get, names):  # that of refusals is above
        try:
            record["laws"][name] = LAWS[name](drawn, run)
        except Exception as error:
            is_told = isinstance(error, AssertionError) and error.args
            record["laws"][name] = str(error) if is_told else traceback.format_exc()
    shutil.rmtree("results")
    return record | {"status": run.status}


def list_violations(record):
    return {name: verdict for name, verdict in record["laws"].items() if isinstance(verdict, str)}


def shrink(drawn, law):
    """Return the overrides without the features that a violation does not need. Hypothesis would take many minutes."""
    for feature in drawn.features:
        smaller = judge(drawn.drop(feature), [law])
        drawn = smaller["drawn"] if law in list_violations(smaller) else drawn
    return " ".join(drawn.spell())


def describe_violations(records):
    return [
        f"{law}: {text}\n  distopt run {shrink(record['drawn'], law)}"
        for record in records
        for law, text in list_violations(record).items()
    ]


def try_optimizer(name, label, *, launcher="sim", count=1, only=None):
    """Yield the records of a draw and of its variations. They have the cheap laws, and one costly law."""
    strategy = configurations([name], launcher)
    for number in range(count):
        drawn = draw_one(strategy, f"{label} {number}")
        names = ON_RAY if drawn.is_real else [*CHEAP, choose(drawn, COSTLY)]
        record = judge(drawn, [name for name in names if only is None or name in only])
        yield record | {"seed": label, "variation": number}
        strategy = variations(record["drawn"])


def run_batch(batch, log, only):
    """Add the records of the optimizers that a batch still lacks. Every seventh one has real workers, in threads."""
    done = {record["seed"] for record in read_log(log)}
    for place, name in enumerate(choices("optimizer")):
        if (label := f"{batch} {name}") in done:
            continue
        launcher, count = ("sim", 5) if (place + batch) % 7 else ("ray", 1)
        with threads.in_place_of_ray() if launcher == "ray" else nullcontext(), redirect_stderr(io.StringIO()):
            records = list(try_optimizer(name, label, launcher=launcher, count=count, only=only))
            violations = describe_violations(records)
        with log.open("a") as file:
            file.writelines(f"{json.dumps(record)}\n" for record in records)
        print(label, *violations, sep="\n", flush=True)


def read_log(log):
    return [json.loads(line) for line in log.read_text().splitlines()] if log.exists() else []


def main():
    """Run the batches that the command line names, and print the counts of the whole log; return its violations."""
    import tests.conftest  # noqa: F401 - sets the compiler's flags and the cache of programs

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("log", type=lambda name: Path(name).absolute(), help="JSON lines; what it has is not repeated")
    parser.add_argument("batches", type=int, nargs="*", help="their seeds")
    parser.add_argument("--only", nargs="+", choices=LAWS, help="these laws; default: all")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        write_inputs()
        for batch in arguments.batches:
            run_batch(batch, arguments.log, arguments.only)
    records = read_log(arguments.log)
    checks = Counter(law for record in records for law, verdict in record["laws"].items() if verdict)
    refused = sum(len(record["refusals"]) for record in records)
    violations = sum(len(list_violations(record)) for record in records)
    accepted = sum("status" in record for record in records)
    print(f"{accepted} accepted, {refused} refused, {violations} violations; checks: {dict(checks)}")
    return violations


if __name__ == "__main__":
    raise SystemExit(main() > 0)
