"""Benchmarks of speed and memory, for an idle machine. Each row is printed at once, and saved with `--publish`.

An interrupted `--publish` continues with the rows that it has not measured yet.
"""

import argparse
import json
import sys
import tempfile
import time
from pathlib import Path

from distopt.runs.provenance import provenance
from scripts.bench import publish, tools
from scripts.bench.parts import PARTS

ROWS = {f"{name}/{row}": measure for name, part in PARTS.items() for row, measure in part.rows.items()}


def machine() -> str:
    """Return what the figures depend on."""
    host, versions = (found := provenance())["host"], found["versions"]
    hardware = f"{host['cores']} cores of an {host['cpu']}, {host['memory_bytes'] / 1e9:.0f} GB of memory"
    return f"{hardware}, JAX {versions['jax']}"


def main(arguments: list[str] | None = None) -> int:
    """Measure the chosen rows; return 1 if one has failed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=[*PARTS, *ROWS], action="append", help="a part or a row; default: all")
    parser.add_argument("--times", type=int, choices=range(1, 10), default=tools.TIMES, help="repetitions")
    parser.add_argument("--publish", action="store_true", help="update results/published/performance")
    args = parser.parse_args(arguments)
    tools.TIMES = args.times
    record = json.loads(publish.MEASURED.read_text())
    if not args.publish or (record["machine"] != machine() and not args.only):
        record = {"machine": machine(), "pending": [], "rows": {}}
    if args.only:
        chosen = [key for key in ROWS if {key, key.partition("/")[0]} & set(args.only)]
    else:
        chosen = record["pending"] = [key for key in ROWS if key in record["pending"]] or list(ROWS)
    failed = False
    for key in chosen:
        measures = _measured(key)
        failed |= measures is None
        if measures is not None and args.publish:
            rows = record["rows"] | {key: [each._asdict() for each in measures]}
            record["rows"] = {each: rows[each] for each in ROWS if rows.get(each)}
            record["pending"] = [each for each in record["pending"] if each != key]
            machines = record.get("other_machines", {}) | {key: machine()}
            record["other_machines"] = {row: name for row, name in machines.items() if name != record["machine"]}
            publish.write(record)
    return int(failed)


def _measured(key: str) -> list[tools.Measure] | None:
    """Measure and print a row; None if it fails, which does not stop the others."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="distopt-bench-") as folder:
        try:
            measures = list(ROWS[key](tools.make_images(Path(folder, "images.npz"))))
        except (Exception, SystemExit) as error:
            print(f"{key} failed: {type(error).__name__}: {error}", file=sys.stderr)
            return None
    print(f"{key} took {time.monotonic() - began:.0f} s", *map(publish.row, measures), sep="\n", flush=True)
    return measures


if __name__ == "__main__":
    raise SystemExit(main())
