"""The stopwatch agrees with what a child process measures itself."""

import subprocess
import sys

from tests.suite import ROOT

#: runs in a process of its own, since that of the tests has other children
LAPS = """
import subprocess, sys
from tests.suite.processor_time import Stopwatch

busy = [sys.executable, "-c", "import time\\nwhile time.process_time() < 0.8: pass\\nprint(flush=True); input()"]
stopwatch = Stopwatch()
subprocess.run(busy, input=b"\\n", capture_output=True)
print(stopwatch.measure_lap())
child = subprocess.Popen(busy, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
child.stdout.readline()
print(stopwatch.measure_lap())
child.communicate(b"\\n")
print(stopwatch.measure_lap())
"""


def test_a_child_counts_once_whether_it_ends_in_its_lap_or_later():
    laps = subprocess.check_output([sys.executable, "-c", LAPS], cwd=ROOT, text=True).split()
    assert [round(float(seconds) / 0.8) for seconds in laps] == [1, 1, 0]
