"""`distopt doctor`: this machine, and with `--network` its processes."""

import json
from pathlib import Path

import jax
import pytest

from distopt.cluster import Cluster, Link
from distopt.commands import doctor
from distopt.config import compose, validate
from distopt.launchers.ray.hosts.network import PATTERNS
from scripts.tools.processes import Launched, distopt


@pytest.mark.slow
@pytest.mark.ray
def test_every_pattern_is_measured_and_the_file_is_a_cluster(tmp_path: Path) -> None:
    with Launched("doctor", "--network", "--processes", "3", "--format", "json", cwd=tmp_path) as launched:
        assert launched.end() == 0, launched.output
        assert launched.left_over() == []
    told = json.loads(launched.output)
    assert told["processes"] == 3
    assert tuple(told["patterns"]) == PATTERNS
    for pattern in told["patterns"].values():
        sizes, seconds = zip(*pattern["times"], strict=True)
        assert sizes == (4, 2**14, 2**18, 2**22, 2**24)
        assert min(seconds) > 0
        assert seconds[-1] > seconds[0]
    found = Cluster.from_settings(validate(compose(["cluster=network"], str(tmp_path)))["cluster"])
    link = told["patterns"]["send"]
    assert found.up == found.down == pytest.approx((link["latency_s"], link["bytes_per_s"]), rel=1e-5)
    assert found.shared


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (["--network", "--processes", "1"], 2, "1 process has no peer"),
        (["--network", "--address", "127.0.0.1:1"], 1, "127.0.0.1:1: nobody answers there"),
        (["--processes", "3"], 1, "--processes: only with --network"),
    ],
)
def test_who_cannot_be_measured_is_told_at_once(tmp_path: Path, arguments: list[str], code: int, said: str) -> None:
    ended = distopt("doctor", *arguments, cwd=tmp_path)
    assert ended.returncode == code
    assert said in ended.stderr
    assert list(tmp_path.iterdir()) == []


def test_the_machine_is_described():
    machine = doctor.examine()
    assert machine["jax"] == jax.__version__
    assert len(machine["devices"]) == jax.device_count()


def test_the_table_of_times_has_milliseconds_and_megabits():
    times = {"send": [(4, 0.002), (1024, 0.0125)], "ring": [(4, 0.004)]}
    table = doctor._times(times, dict.fromkeys(times, Link(latency_s=0.002, bytes_per_s=125e6)))
    rows = {line.split()[0]: line.split()[1:] for line in table.splitlines() if line.strip()}
    assert rows["send"] == ["2", "ms", "12.5", "ms", "2", "ms", "1,000"]
    assert rows["ring"] == ["4", "ms", "–", "2", "ms", "1,000"]
