"""Reproduce published results of other authors: `python -m scripts.reproduce`, or `make reproduce`.

Makes the runs that have no summary in results/published/reproductions/runs, then writes the page beside it. Each
summary is saved when its run ends, so the same command resumes after an interruption. MNIST is downloaded unless
$DISTOPT_DATA or the cache has it.
"""

import sys
from pathlib import Path

from scripts.reproduce.measuring import make_runs
from scripts.reproduce.page import write_page
from scripts.reproduce.published import PLAN, ROOT
from scripts.tools.plan import Suite, main

SUITE = Suite("python -m scripts.reproduce", __doc__, "reproductions", PLAN, make_runs, write_page)

if __name__ == "__main__":
    if not ROOT.samefile(Path.cwd()):
        sys.exit(f"error: the experiment files name their code by relative paths; run this in {ROOT}")
    sys.exit(main(SUITE))
