"""`distopt predict`: predict time, staleness, utilisation, traffic and memory of a run, without training."""

import argparse
import sys
from pkgutil import resolve_name
from typing import Any

from distopt.commands import count
from distopt.schema.overrides import Overrides
from distopt.system.terminal import say

HELP = "predict time, staleness, utilisation, traffic and memory of a run; nothing is trained or allocated"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `distopt predict`."""
    parser.add_argument("overrides", nargs="*", help="Hydra overrides such as workers=20 cluster=thesis")
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument("--samples", type=count, help="size of the training set, instead of looking at the data")
    parser.add_argument("--parameters", type=count, help="float32 parameters, instead of those of the model")
    parser.add_argument(
        "--nodes", type=count, default=1, help="nodes over which workers and servers are distributed; default: 1"
    )
    parser.add_argument("--memory", action="store_true", help="count activations and data too, and show each part")
    parser.add_argument("--arrays", action="store_true", help="also show what each device of a worker holds")
    parser.add_argument("--format", choices=["table", "json"], default="table")


def main(args: argparse.Namespace) -> int:
    """Print the prediction."""
    import json

    from distopt.cluster import predict
    from distopt.config import compose, recorded, validate
    from distopt.launchers import disk, footprint, step_time
    from distopt.launchers.exchange import choose_exchange
    from distopt.launchers.workload import cluster as cluster_of
    from distopt.launchers.workload import workload
    from distopt.models.pipeline import bubble
    from distopt.rules.windows import Judged
    from distopt.system import gpus
    from distopt.training.building import outline
    from distopt.training.checks.runnable import require_runnable
    from distopt.training.pipeline import statistics
    from distopt.training.worker import devices

    gpus.withhold()
    if args.memory and gpus.list_visible():  # whose kernels need other activations than a CPU's
        gpus.take()
    config = validate(recorded(args.overrides) or compose(args.overrides, args.config_dir))
    experiment = choose_exchange(outline(config, args.samples, args.parameters))
    cluster = cluster_of(experiment)
    require_runnable(experiment)
    load = workload(experiment)
    stop = config["stop"]
    if any(stop[key] is not None for key in ("accuracy", "loss", "target")):
        say("stop.accuracy, stop.loss and stop.target need training and are left out", file=sys.stderr)
    if isinstance(load.until, Judged):
        say("training decides when windows end: predicted with full ones, of optimizer.window steps", file=sys.stderr)
    if args.parameters and (which := statistics.read_mode(config)) != "recompute":
        say(f"model.statistics={which}: predicted without the statistics that commits carry", file=sys.stderr)
    for key in filter(config.get, ("teacher", "init_from")):
        say(f"{key}={config[key]}: a prediction reads no weights, so only a run checks them", file=sys.stderr)
    for warning in step_time.warnings(experiment, Overrides.parse(args.overrides)) + (
        [] if args.parameters else devices.warnings(experiment)
    ):
        say(f"warning: {warning}", file=sys.stderr)
    found = {"cluster": str(cluster), **predict(cluster, load, stop["updates"], stop["seconds"])}
    if experiment.sizes.stages > 1:
        found["pipeline_bubble"] = bubble(experiment.config)
    if load.regions is None:  # these have no real workers and servers
        known = args.memory and args.parameters is None
        data = experiment.problem.dataset if known else None
        activations = footprint.activation_bytes(experiment) if data else 0
        servers = cluster.place_servers(load.workers).servers
        needed = resolve_name("distopt.launchers.ray.footprint:on_ray")(
            experiment, data, activations, servers, args.nodes
        )
        found |= {f"memory_{who}": size for who, size in needed.totals.items()}
        found["memory_sim"] = footprint.simulated(experiment, data, activations)
        found |= {"memory": needed.parts} if args.memory else {}
    space = disk.estimate(experiment, found["updates"], has_model=args.parameters is None)
    found |= {f"disk_{place}": sum(parts.values()) for place, parts in space._asdict().items()}
    if args.arrays:
        found |= devices.describe_placement(experiment)
    say(json.dumps(found) if args.format == "json" else "\n".join(_table(found)))
    return 0


def _table(found: dict[str, Any]) -> list[str]:
    """Return a line per quantity that there is, then what takes memory, then each array; without the histogram."""
    lines = []
    for name, value in found.items():
        if value is None:
            continue
        if name.endswith(("_busy", "_wait", "_bubble")):
            value = f"{100 * value:.1f} %"
        elif isinstance(value, int | float):
            value = f"{value:,}" if isinstance(value, int) else f"{value:,.2f}" if value >= 1 else f"{value:.3g}"
        if not isinstance(value, list | dict):
            lines.append(f"{name:<16} {value}")
    for who, parts in found.get("memory", {}).items():
        lines += [f"{f'{who}: {part}':<19} {size:>20,} bytes" for part, size in parts.items()]
    return lines + [_line(part) for part in found.get("arrays", [])]


def _line(part: dict[str, Any]) -> str:
    """Return what each device holds of an array."""
    where = f"a copy ({part['why']})" if part["axis"] is None else f"a part, split along axis {part['axis']}"
    return f"{part['name']} {list(part['shape'])}: {part['bytes']:,} bytes on each device, {where}"
