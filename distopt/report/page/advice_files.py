"""The files of `advise` and `benchmark` that a report looks for."""

from distopt.report.page.template import SIGNATURE
from distopt.system.files.generated import GeneratedFile

ADVICE_PAGE = GeneratedFile("advice.html", SIGNATURE)  # beside the runs
ROWS_FILE = GeneratedFile("benchmark.json", r'\[\n \{\n  "optimizer": .*\n  "speedup_low": ')
