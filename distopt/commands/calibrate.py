"""`distopt calibrate`: estimate a cluster model from a real run, and compare virtual time with the run."""

import argparse
from pathlib import Path
from typing import TYPE_CHECKING, Any

from distopt.system.terminal import say

if TYPE_CHECKING:
    import pandas as pd

    from distopt.cluster.calibrate import Calibration
    from distopt.runs.results import Run

HELP = "estimate a cluster model from a run with launcher=ray; --simulate compares a simulation with the run"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.add_argument("folder", metavar="DIR", help="the folder of a finished run with launcher=ray")
    parser.add_argument(
        "--output", metavar="FILE.yaml", help="the cluster file; default: DIR/calibration/cluster/calibrated.yaml"
    )
    parser.add_argument("--simulate", action="store_true", help="repeat the run in simulation and print the errors")
    parser.add_argument("--format", choices=("table", "json"), default="table", help="default: table")


def main(args: argparse.Namespace) -> int:
    """Write the cluster file; print the estimates and, after a simulation, the errors."""
    from distopt.cluster.calibrate import calibrate, line
    from distopt.cluster.files import write
    from distopt.models.pipeline import bubble
    from distopt.runs import results

    real = results.load(args.folder)
    _check(real)
    found = calibrate(real.commits, line(real.info.get("actors") or []), pulls=bool(real.info.get("pulls")))
    path = Path(args.output or real.folder / "calibration" / "cluster" / "calibrated.yaml")
    settings = found.settings(path.stem)
    settings["step"]["seconds"] *= 1 - bubble(real.config)  # a simulation adds it
    usage = write(path, settings, f"calibrated on {real.folder.name}")
    table, files = _simulate(real, settings) if args.simulate else (None, [])
    text = _json(found, settings, path, table, files) if args.format == "json" else _text(found, table, files)
    say(text if args.format == "json" else f"{text}\ncluster: {path}\n{usage}")
    return 0


def _check(real: "Run") -> None:
    """Refuse runs whose times are not measured, and runs that are not finished."""
    from distopt.errors import ResultsError
    from distopt.training.pipeline.stages import sketch_exchange
    from distopt.training.spec.resolve import resolve_exchange

    launcher = real.config.get("launcher", {}).get("name")
    if launcher != "ray":
        raise ResultsError(f"{real.folder}: is a run with launcher={launcher}; only launcher=ray measures real times")
    if real.all_reduced:
        raise ResultsError(
            f"{real.folder}: its workers had no server to calibrate; repeat it with launcher.exchange=server"
        )
    if "region" in real.commits:
        way = "calibrate on a run of an optimizer with a single server"
        raise ResultsError(f"{real.folder}: its regions have servers of their own; {way}")
    if not real.served:
        raise ResultsError(f"{real.folder}: the run is decentralized; calibrate on a run of an optimizer with a server")
    if "hidden_s" in real.commits:
        raise ResultsError(f"{real.folder}: overlap hides the communication time; repeat it with fragments.overlap=0")
    synchrony = sketch_exchange(resolve_exchange(real.config)).synchrony
    if synchrony.bound is not None or synchrony.grace:
        way = "quorum.grace=0" if synchrony.grace else "an optimizer that lets nobody wait"
        raise ResultsError(
            f"{real.folder}: its optimizer let workers wait, which looks like a slow server; repeat it with {way}"
        )
    if not real.finished:
        raise ResultsError(f"{real.folder}: the run is {real.status}; only a finished run can be calibrated on")


def _simulate(real: "Run", settings: dict[str, Any]) -> tuple["pd.DataFrame", list[Path]]:
    """Run the same configuration in virtual time on the estimated cluster; return the errors and the files written."""
    from distopt import config
    from distopt.errors import ResultsError
    from distopt.report.figures import calibration
    from distopt.runner import run as runner
    from distopt.runner.display import Terminal

    folder = real.folder / "calibration"
    launcher = dict(config.compose(["launcher=sim"]).launcher)
    if real.config["model"].get("sharding") == "pipeline":
        launcher["devices_per_worker"] = real.config["launcher"]["devices_per_worker"]
    changes: dict[str, Any] = {"launcher": launcher, "cluster": settings, "output": str(folder / "simulated")}
    changes |= {"name": None, "trackers": [], "trackers_output": None}
    simulated = runner.run(real.config | changes, Terminal())
    if not simulated.finished:
        raise ResultsError(f"{simulated.folder}: the simulation is {simulated.status}: {simulated.info['reason']}")
    return calibration.errors(real, simulated), calibration.plot(real, simulated, folder)


def _estimates(found: "Calibration") -> dict[str, float]:
    return {
        "commits": found.commits,
        "step_s": found.step.seconds,
        "step_cv": found.step.variation,
        "spread": found.spread,
        "exchange_s": found.exchange_s,
        "latency_s": found.latency_s,
        "server_s": found.server.seconds,
        "server_recorded_s": found.recorded_server_s,
        "server_cv": found.server.variation,
        "start_s": found.start_s,
    } | ({"up_bytes_per_s": found.line.up, "down_bytes_per_s": found.line.down} if found.line else {})


def _json(
    found: "Calibration", settings: dict[str, Any], path: Path, table: "pd.DataFrame | None", files: list[Path]
) -> str:
    import json

    from distopt.report.table import records

    values: dict[str, Any] = {"file": str(path), "cluster": settings, "estimates": _estimates(found)}
    errors = None if table is None else records(table)
    return json.dumps(values | {"errors": errors, "figures": [str(file) for file in files]}, indent=1)


def _text(found: "Calibration", table: "pd.DataFrame | None", files: list[Path]) -> str:
    ms = {name: f"{1000 * value:.4g} ms" for name, value in _estimates(found).items() if name.endswith("_s")}
    lines = [
        f"step      {ms['step_s']}, cv {found.step.variation:.3g}, spread across workers {found.spread:.3g}",
        f"exchange  {ms['exchange_s']} with waiting, of which latency {ms['latency_s']} both ways together",
        *([f"links     {8e-6 * found.line.up:.4g} Mbit/s up, {8e-6 * found.line.down:.4g} down"] if found.line else []),
        f"server    {ms['server_s']} per commit, of which it recorded {ms['server_recorded_s']}; "
        f"cv {found.server.variation:.3g}",
        f"start     {ms['start_s']} before the first local step ({found.commits:,} commits)",
        "",
    ]
    if table is not None:
        from distopt.report.table import render

        words = ["–" if error != error else f"{error:+.1f} %" for error in table["error_percent"]]
        lines += [render(table.assign(error_percent=words), "table", {"error_percent": "error"}), *map(str, files)]
    return "\n".join(lines)
