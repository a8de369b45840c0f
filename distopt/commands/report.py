"""`distopt report`: write one self-contained page over runs, or an archive for reviewers."""

import argparse
import sys
from pathlib import Path
from pkgutil import resolve_name
from typing import TYPE_CHECKING

from distopt.commands import add_measure, add_runs, gathered, skipped
from distopt.errors import ResultsError
from distopt.system.files.generated import GeneratedFile
from distopt.system.terminal import say

if TYPE_CHECKING:
    from distopt.analysis.comparison.sources import Sources
    from distopt.report.comparison.compare import Comparison

HELP = "write one self-contained page over runs: answers, tables, interactive curves, provenance"
COMPARED = ("reference", "target", "metric", "split", "cost")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Declare the command's arguments."""
    add_runs(parser, "efficiency is")
    add_measure(parser)
    parser.add_argument(
        "--archive",
        action="store_true",
        help="write a zip file for reviewers instead: the page, tables, commands, your code, versions and data hashes,"
        " without host name, user name or absolute path",
    )
    parser.add_argument(
        "--output", type=Path, help="file; default: report.html or archive.zip in the one DIR given, else in ./"
    )


def main(args: argparse.Namespace) -> int:
    """Write the page or the archive and print its path; return 1 if a folder could not be read or there is no run."""
    from distopt.report import page
    from distopt.report.comparison.compare import compare_runs

    if args.archive and args.output and args.output.suffix != ".zip":
        raise ResultsError(f"output={args.output}: an archive is a zip file; give a name that ends in .zip")
    folder = _choose_folder(args)
    if _asks_for_benchmark(args):
        render_benchmark = resolve_name("distopt.advice.report.benchmark_page:render_benchmark")
        say(_save(page.REPORT, render_benchmark(Path(args.paths[0])).encode(), args))
        return 0
    found = gathered(args, lambda run: run.sent)
    if not found.empty:
        comparison = compare_runs(found, **{name: getattr(args, name) for name in COMPARED})
        if args.archive:
            say(_write_archive(args, found, comparison))
        else:
            say(_save(page.REPORT, page.render(comparison, found.problems, folder).encode(), args))
    return skipped(found.problems, f"{len(found.every)} in the report")


def _choose_folder(args: argparse.Namespace) -> Path:
    if args.output:
        return Path(args.output).parent
    return Path(args.paths[0]) if len(args.paths) == 1 else Path()


def _save(file: GeneratedFile, content: bytes, args: argparse.Namespace) -> Path:
    """Write to the file that `--output` names, or else to the default one; return its path. Raises ResultsError."""
    folder = _choose_folder(args)
    output: Path = args.output or folder / file.name
    try:
        if not args.output:
            return file.write(folder, content)
        if output.is_dir():
            raise ResultsError(f"output={output}: is a folder; give the name of a file in it, such as {file.name}")
        folder.mkdir(parents=True, exist_ok=True)
        output.write_bytes(content)
    except OSError as error:
        raise ResultsError(f"output={output}: cannot be written ({error.strerror}); give another --output") from None
    return output


def _asks_for_benchmark(args: argparse.Namespace) -> bool:
    """Return whether the folder of a benchmark is given, and no option that concerns its runs."""
    from distopt.report.page.advice_files import ROWS_FILE

    concerns_runs = args.trials or args.archive or any(getattr(args, name) is not None for name in COMPARED)
    return len(args.paths) == 1 and ROWS_FILE.find(Path(args.paths[0])).is_file() and not concerns_runs


def _write_archive(args: argparse.Namespace, sources: "Sources", comparison: "Comparison") -> Path:
    from distopt.analysis.comparison.concealed import Concealer
    from distopt.report.archive import ARCHIVE, build_archive
    from distopt.runs.results import load_all

    of_tunings, _ = load_all([record.folder for tuning in sources.tunings for record in tuning.records])
    runs = {run.folder.resolve(): run for run in (*map(Concealer(of_tunings).conceal_run, of_tunings), *sources.every)}
    chosen = {name: getattr(args, name) for name in COMPARED}
    references = comparison.rows["reference"].dropna().unique()
    if len(references) == 1 and args.reference:  # which may name a run's folder, and that gets a new name
        chosen["reference"] = references[0]
    options = [f"--{name}={value}" for name, value in chosen.items() if value is not None]
    if args.trials:
        options.append("--trials")
    content, warnings = build_archive(comparison, list(runs.values()), options)
    for warning in warnings:
        say(f"warning: {warning}", file=sys.stderr)
    return _save(ARCHIVE, content, args)
