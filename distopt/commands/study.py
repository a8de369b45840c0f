"""`distopt study`: which optimizer to use, answered on several workloads with equal tuning for all."""

import argparse
import sys

from distopt.terminal import say

HELP = "tune and compare several optimizers on several workloads"
ABOUT = """\
FILE.yaml says what is compared (see `conf/study/small.yaml`):
  optimizers: [adag, diloco local=sgd]           each with settings of its own, if it has any
  workloads: {digits: dataset=digits workers=8}  by name, each with its overrides
  settings: launcher=sim epochs=4                overrides for all workloads
  transfer: [digits_*]                           groups of workloads that try each other's best settings
  trials, seeds, final_seeds, searches, metric, target, within, reference, sampler, ...: as for `distopt tune`

Overrides after it take precedence: trials=4 optimizer=adag,agn target=95% output=FOLDER epochs=2
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.epilog = ABOUT
    parser.add_argument("study", metavar="FILE.yaml", help="a study, or the name of a packaged one, such as small")
    parser.add_argument("overrides", nargs="*", help="in place of what it says, such as trials=4")
    parser.add_argument("--config-dir", metavar="DIR", help="a folder with your own configuration files")
    parser.add_argument("--cost", action="store_true", help="only validate the study and count its runs")
    parser.add_argument(
        "--any-code", action="store_true", help="keep workloads that another version of distopt finished"
    )


def main(args: argparse.Namespace) -> int:
    """Carry out the study; return 1 if an optimizer has no setting that finishes, 130 if interrupted."""
    from distopt import process
    from distopt.files import formats
    from distopt.runner.display import Terminal
    from distopt.study import page
    from distopt.study.carry_out import carry_out, cost
    from distopt.study.file import read
    from distopt.study.plan import plan
    from distopt.tuning.search import Interrupted

    process.set_up()
    study = plan(read(args.study, args.overrides), args.config_dir)
    formats.check_folder("study", study.output)
    count = len(study.asked.optimizers)
    say(f"{count} optimizer{'s' * (count > 1)} on {', '.join(study.asked.workloads)}: {cost(study)}")
    if args.cost:
        return 0
    latest = {}
    try:
        for result in carry_out(study, Terminal(), any_code=args.any_code):
            if result.workload.name in study.asked.unreported:
                continue
            latest[result.workload.name] = result
            results = [*latest.values()]
            written = page.write(study, results)
    except Interrupted:
        say("interrupted; repeat the command to resume", file=sys.stderr)
        return 130
    say(*page.summary(results), sep="\n", file=sys.stderr)
    say(written)
    return int(not all(each.finished for result in results for each in result.tuned))
