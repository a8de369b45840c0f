"""`distopt doctor`: show what this machine offers, verify its GPUs, or measure how fast processes exchange."""

import argparse
from math import isfinite
from pathlib import Path
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any

from distopt.errors import ConfigError
from distopt.system.terminal import say

if TYPE_CHECKING:
    from distopt.cluster.links import Link

HELP = "show this machine's devices, cores and data sets; --gpu verifies its GPUs, --network benchmarks collectives"
VARIABLES = ("CUDA_", "JAX_", "NCCL_", "XLA_")  # prefixes of those that a report on the GPUs has


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of `distopt doctor`."""
    parser.add_argument("--format", choices=["table", "json"], default="table")
    parser.add_argument(
        "--gpu", action="store_true", help="compare short runs on the GPUs with their CPU results; takes some minutes"
    )
    parser.add_argument(
        "--output",
        metavar="FILE",
        help="with --gpu: also write a JSON report; with --network: the cluster file, by default cluster/network.yaml",
    )
    network = parser.add_argument_group("network")
    network.add_argument(
        "--network", action="store_true", help="measure latency and bandwidth, and write a cluster file"
    )
    network.add_argument(
        "--address", metavar="HOST:PORT", help="a Ray cluster, with one process on each node; default: this machine"
    )
    network.add_argument("--processes", type=_several, metavar="N", help="processes on this machine; default: 2")


def _several(text: str) -> int:
    if (value := int(text)) < 2:
        raise argparse.ArgumentTypeError(f"{text} process has no peer; give at least 2")
    return value


def main(args: argparse.Namespace) -> int:
    """Print what was found; return 1 if something that every run needs is missing, or a check has failed."""
    import json

    given = {f"--{name}": getattr(args, name) for name in ("address", "processes")}
    if args.network and args.gpu:
        raise ConfigError("--gpu --network: these are two commands; leave one out")
    if args.network:
        return _network(args)
    if alone := [name for name, value in given.items() if value is not None]:
        raise ConfigError(f"{', '.join(alone)}: only with --network")
    if args.gpu:
        return _verify_gpus(args)
    if args.output is not None:
        raise ConfigError("--output: only with --gpu or --network")
    report = examine()
    if args.format == "json":
        say(json.dumps(report, indent=2))
    else:
        for name, value in report.items():
            say(f"{name:<15} {_words(value)}")
    return 0 if report["devices"] and report["ray"] else 1


def _verify_gpus(args: argparse.Namespace) -> int:
    """Print a line for each check as it ends, or the report as JSON; return 1 if one has failed."""
    import json
    import os
    import tempfile

    from distopt.runs.provenance import provenance
    from distopt.system import gpus
    from distopt.system.files.atomic import write_atomically
    from distopt.testing.gpu import checks
    from distopt.testing.gpu.machine import Machine

    recorded = provenance()
    results: list[dict[str, Any]] = []
    report = {
        "versions": recorded["versions"] | checks.list_libraries(),
        "host": {key: value for key, value in recorded["host"].items() if key != "name"},
        "variables": {name: value for name, value in os.environ.items() if name.startswith(VARIABLES)},
        "checks": results,
    }

    def save() -> None:
        if args.output:
            write_atomically(Path(args.output), json.dumps(report, indent=2).encode())

    save()  # a file that cannot be written is refused at once
    with gpus.withheld(), tempfile.TemporaryDirectory(prefix="distopt-gpu-", ignore_cleanup_errors=True) as folder:
        for result in checks.verify(Machine(Path(folder))):
            results.append(result._asdict())
            save()
            if args.format == "table":
                say(f"{result.status:<8} {result.name:<22} {result.detail}", flush=True)
    failed = sum(result["status"] == checks.FAILED for result in results)
    if args.format == "json":
        say(json.dumps(report, indent=2))
    elif failed:
        where = f"the details are in {args.output}" if args.output else "--output gpu.json writes the details"
        say(f"{failed} of {len(results)} checks failed; {where}")
    return 1 if failed else 0


def _network(args: argparse.Namespace) -> int:
    """Measure messages between processes, print the times, and write the cluster file."""
    import json

    from distopt.cluster.files import write
    from distopt.cluster.links import Link
    from distopt.report.table import plain

    if args.address and args.processes:
        raise ConfigError("--processes: a cluster has one process on each node; leave out --processes or --address")
    measure = resolve_name("distopt.launchers.ray.hosts.network:measure")
    number, times = measure(args.address, args.processes or 2)
    links = {pattern: Link.fitted(pairs) for pattern, pairs in times.items()}
    path = Path(args.output or "cluster/network.yaml")
    where = f"{number} nodes" if args.address else f"{number} processes of one machine"
    usage = write(path, _cluster(path.stem, links["send"]), f"messages between {where}, as they were measured")
    if args.format == "json":
        patterns = {
            name: {key: plain(value) for key, value in link._asdict().items()} | {"times": times[name]}
            for name, link in links.items()
        }
        say(json.dumps({"file": str(path), "processes": number, "patterns": patterns}, indent=1))
    else:
        say(_times(times, links), f"cluster: {path}", usage, sep="\n")
    return 0


def _cluster(name: str, link: "Link") -> dict[str, Any]:
    """Return the settings of equal workers with a server behind such a link; the rest is that of `homogeneous`."""
    way = {key: float(f"{value:.6g}") if isfinite(value) else None for key, value in link._asdict().items()}
    network = {"up": way, "down": dict(way), "shared": True}
    return {"defaults": ["homogeneous", "_self_"], "name": name, "network": network}


def _times(times: dict[str, list[tuple[int, float]]], links: "dict[str, Link]") -> str:
    """Return a table of what messages of several sizes take, with the line through them."""
    import pandas as pd

    from distopt.report.table import render

    sizes = [size for size, _ in max(times.values(), key=len)]
    rows = []
    for name, link in links.items():
        taken = dict(times[name])
        cells = {f"{size:,} B": f"{1000 * taken[size]:.3g} ms" if size in taken else "–" for size in sizes}
        fitted = {"latency": f"{1000 * link.latency_s:.3g} ms", "Mbit/s": f"{8e-6 * link.bytes_per_s:,.0f}"}
        rows.append({"pattern": name} | cells | fitted)
    return render(pd.DataFrame(rows), "table")


def examine() -> dict[str, Any]:
    """Return versions, cores, memory, devices, shared memory and data sets of this machine."""
    import shutil

    import jax

    from distopt import datasets
    from distopt.runs.provenance import provenance
    from distopt.system.files import memory

    told = provenance()
    shared = Path("/dev/shm")
    return {
        **told["versions"],
        "cpu": told["host"]["cpu"],
        "cores": told["host"]["cores"],
        "memory": f"{told['host']['memory_bytes'] / 2**30:.1f} GiB, {memory.free() / 2**30:.1f} GiB free",
        "shared memory": f"{shutil.disk_usage(shared).free / 2**30:.1f} GiB free" if shared.is_dir() else "none",
        "devices": [f"{device.platform}: {device.device_kind}" for device in jax.devices()],
        "datasets": {name: str(place or "not here") for name, place in datasets.found().items()},
    }


def _words(value: Any) -> str:
    if isinstance(value, dict):
        return "".join(f"\n  {name:<13} {place}" for name, place in value.items())
    return ", ".join(map(str, value)) if isinstance(value, list) else str(value)
