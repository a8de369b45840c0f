"""Reproduce CERN-THESIS-2017-103 at full size: `python -m scripts.thesis`, or `make thesis`.

Makes the runs that have no summary in results/published/thesis/runs, then writes claims.md and its figures. Each
summary is saved when its run ends, so the same command resumes after an interruption. MNIST is downloaded unless
$DISTOPT_DATA or the cache has it.
"""

import sys
from functools import partial
from pathlib import Path

from scripts.thesis import report
from scripts.thesis.studies import PLAN
from scripts.thesis.summaries import summarize
from scripts.tools.plan import Suite, carry_out, main
from scripts.tools.store import Store


def write_page(store: Store, folder: Path) -> list[str]:
    """Write claims.md and its figures; return the verdicts in lines."""
    verdicts = [f"{claim.name:<5}{claim.verdict.value}" for claim in report.write(store, folder)]
    return [*verdicts, f"wrote {folder / 'claims.md'}"]


SUITE = Suite("python -m scripts.thesis", __doc__, "thesis", PLAN, partial(carry_out, summarize), write_page)

if __name__ == "__main__":
    sys.exit(main(SUITE))
