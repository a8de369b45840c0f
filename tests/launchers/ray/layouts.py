"""Layouts of actors on machines with stand-ins for GPUs."""

from typing import Any

import pytest

from distopt.launchers.ray.hosts.layout import Layout, layout
from tests.small import experiment
from tests.stand_in_gpus import pretend_gpus


def planned(monkeypatch: pytest.MonkeyPatch, workers: int, cpus: float, gpus: float, **settings: Any) -> Layout:
    pretend_gpus(monkeypatch)
    made = experiment("downpour", workers=workers)
    launcher = {**made.config["launcher"], **settings}
    return layout(made.with_settings({"launcher": launcher}), cpus, gpus)
