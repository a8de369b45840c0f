"""`python -m scripts.images`: draw the images of the manual into docs/images."""

import argparse
from pathlib import Path

from distopt.advice.benchmark.request import read_request
from distopt.report.figures.style import styled
from scripts import batch_statistics, failures
from scripts.benchmark import page
from scripts.images import diagrams
from scripts.images.examples import EXAMPLES
from scripts.tools.manual import DOCS


def draw_benchmark(path: Path) -> None:
    """Draw some baselines of the packaged benchmark, from their stored searches."""
    page.draw_overview(read_request([])).savefig(path, dpi=160)


DRAWN = {
    "timeline": diagrams.timeline,
    "exchange_modes": diagrams.exchange_modes,
    "batch_statistics": batch_statistics.draw,
    "benchmark": draw_benchmark,
    "failures": failures.draw,
}
NAMES = [*DRAWN, *EXAMPLES]


def main() -> None:
    """Draw all images, or those that are named."""
    parser = argparse.ArgumentParser(prog="python -m scripts.images", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=NAMES, default=NAMES, metavar="NAME", help=", ".join(NAMES))
    parser.add_argument("--runs", type=Path, default=Path("build/images"), help="the examples' runs are kept here")
    parser.add_argument("--redraw", action="store_true", help="use the kept runs even if the code has changed")
    args = parser.parse_args()
    for name in args.only:
        path = DOCS / "images" / f"{name}.png"
        if name in EXAMPLES:
            EXAMPLES[name].draw(path, args.runs, train=not args.redraw)
        else:
            with styled():
                DRAWN[name](path)
        print(f"wrote {path}", flush=True)


if __name__ == "__main__":
    main()
