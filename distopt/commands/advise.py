"""`distopt advise`: which optimizers to try first on a model and a cluster, and why; nothing is trained."""

import argparse
import sys
from pathlib import Path

from distopt.commands import remarks, titled
from distopt.terminal import say

HELP = "suggest optimizers and settings from a study, and predict their throughput on a cluster, without training"
HEADERS = {
    "update_s": "time per\nupdate (s)",
    "samples_per_s": "samples\nper s",
    "staleness_mean": "staleness",
    "bytes_per_s": "traffic\nper s",
    "worker_wait": "workers\nwait",
    "server_busy": "server\nbusy",
    "place": "rank in\nthe study",
    "slowdown": "time over\nthe best's",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.add_argument("overrides", nargs="*", help="as for `distopt run`, such as workers=32 cluster=wan model=mlp")
    parser.add_argument(
        "--study", type=Path, metavar="DIR", help="the output of `distopt study`, in place of the packaged study"
    )
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument("--format", choices=("table", "csv", "markdown", "latex", "json"), default="table")


def main(args: argparse.Namespace) -> int:
    """Print the advice."""
    from distopt.config import compose, validate
    from distopt.config.overrides import canonical
    from distopt.errors import ConfigError
    from distopt.launchers import step_time
    from distopt.report.table import render
    from distopt.study import advice
    from distopt.training.building import outline

    if resumed := next((word for word in args.overrides if word.startswith("resume=")), None):
        raise ConfigError(f"{resumed}: advice is for runs that have not begun; give its settings instead")
    given = [word for word in args.overrides if word.startswith("optimizer=")]
    ranks = advice.read(args.study or advice.PACKAGED)
    words = [word for word in args.overrides if word not in given]
    near = advice.nearest(words, ranks, args.config_dir)
    optimizers = [*dict.fromkeys([*(near.rows.index[: advice.BEST] if near else ()), *ranks.candidates])]
    if given:
        optimizers = canonical(given, args.config_dir)[-1].partition("=")[2].split(",")
    frame, unfit = advice.advise(words, optimizers, ranks, args.config_dir)
    frame = advice.measured(frame, near) if near else frame
    for name, why in unfit.items():
        say(f"left out: {name}: {why}", file=sys.stderr)
    first = validate(compose([*words, f"optimizer={frame['optimizer'][0]}"], args.config_dir))
    for warning in step_time.warnings(outline(first), words):
        say(f"warning: {warning}", file=sys.stderr)
    if args.format in ("csv", "json"):
        say(render(frame.assign(**near.extrapolation) if near else frame, args.format), end="")
        return 0
    lines = ["throughput: predicted by the cluster model for default settings; it says nothing about convergence"]
    if near:
        factors = ", ".join(f"{name} {factor:.2g}" for name, factor in near.factors.items())
        model = "your model family, maybe at another size" if near.same_model else "another model"
        lines += [
            f"time and settings: measured on the study's nearest workload, {near.name}: {ranks.workloads[near.name]}",
            f"extrapolation: your conditions over its own are {factors}; it has {model}",
            "the settings were tuned for your model, data, batch size and worker count"
            if near.same_problem
            else "no learning rate is given, since the study did not train your problem; find one with `distopt tune`",
        ]
    else:
        lines += [
            f"rank: among {ranks.optimizers} tuned optimizers, in brackets those not significantly different, on:",
            *(f"  {name}: {words}" for name, words in ranks.workloads.items()),
            "ranks may not transfer to other workloads",
        ]
    bounds = frame.set_index("optimizer").pop("bounds")
    frame = frame.drop(columns=["bounds", "place"] if near else ["bounds"])
    say(titled(args.format, lines, frame, HEADERS), end="")
    for optimizer, bound in bounds[bounds != ""].items():
        say("\n" + remarks(args.format, [f"{optimizer}, before tuning: {bound}"]))
    return 0
