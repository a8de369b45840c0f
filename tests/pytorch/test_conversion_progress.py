"""A conversion that lasts says which stage it is in."""

import io
import re
import sys
import threading

import pytest
import torch

from distopt.pytorch import progress
from scripts.tools.processes import LIMIT_S
from tests.pytorch.conversions import convert

pytestmark = pytest.mark.slow


class Terminal(io.StringIO):
    def __init__(self):
        super().__init__()
        self.lines = threading.Semaphore(0)

    def flush(self):
        self.lines.release()


def test_a_stage_is_printed_again_and_again_although_the_exporter_is_silenced(monkeypatch):
    class Slow(torch.nn.Linear):
        def forward(self, x):
            while torch.compiler.is_exporting() and terminal.getvalue().count(("eval", "train")[self.training]) < 2:
                assert terminal.lines.acquire(timeout=LIMIT_S)
            return super().forward(x)

    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    monkeypatch.setattr(progress, "FIRST_SECONDS", 0.0)
    monkeypatch.setattr(progress, "INTERVAL_SECONDS", 0.05)
    convert(lambda: Slow(3, 2), (3,), 2, "classes")
    stages = re.findall(r"^Slow: (.*), \d+ s so far$", terminal.getvalue(), re.MULTILINE)
    assert [stage for stage in dict.fromkeys(stages) if "graph" in stage] == [
        "exporting its graph in eval mode",
        "exporting its graph in train mode",
        "checking its graphs against PyTorch",
    ]
    assert "conversion progress" not in [thread.name for thread in threading.enumerate()]
