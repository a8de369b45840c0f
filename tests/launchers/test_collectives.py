"""Workers that add up their commits among themselves: virtual time, prediction and replay tell the same."""

from pathlib import Path

import pytest

import distopt
from distopt.cluster import Cluster, predict
from distopt.config import compose, validate
from distopt.errors import ConfigError
from distopt.launchers.workload import workload_from_config
from distopt.runs.results import Run

pytestmark = pytest.mark.slow

SMALL = ["model=rosenbrock", "dataset=none", "workers=5", "steps=7", "optimizer=diloco", "optimizer.window=3"]
LINKS = ["cluster=ethernet_1g", "cluster.step.law=exponential", "cluster.network.group_size=2"]


def run(folder: Path, *overrides: str, launcher: str = "sim") -> Run:
    return distopt.run([f"launcher={launcher}", *SMALL, *LINKS, f"output={folder}", *overrides])


@pytest.mark.parametrize("width", [4, 1])
def test_a_run_takes_the_time_and_bytes_that_are_predicted(tmp_path: Path, width: int) -> None:
    chosen = "cluster.network.collective=hierarchical"
    summary = run(tmp_path, chosen, f"launcher.width={width}").summary
    config = validate(compose([*SMALL, *LINKS, chosen]))
    found = predict(Cluster.from_settings(config["cluster"]), workload_from_config(config))
    told = ("time_s", "commits", "bytes_up", "bytes_down", "server_busy")
    assert {key: summary[key] for key in told} == pytest.approx({key: found[key] for key in told})
    size = 2 * 4  # bytes of a commit; groups of 2, 2 and 1, and three updates
    assert found["bytes_up"] == 3 * (4 * (size + -(-4 * size // 6)) + -(-4 * size // 3))


def test_who_adds_up_changes_time_and_bytes_and_no_parameter(tmp_path: Path) -> None:
    server, tree = (
        run(tmp_path, "launcher.width=1", f"cluster.network.collective={name}") for name in ("server", "tree")
    )
    assert server.summary["bytes_up"] == 15 * 8
    assert server.commits["loss"].tolist() == tree.commits["loss"].tolist()
    assert tree.commits.groupby("worker")["bytes_up"].sum().tolist() == [3 * 8 * times for times in (3, 1, 2, 1, 1)]
    assert (tree.commits["bytes_down"] == tree.commits["bytes_up"]).all()
    again = run(tmp_path, f"launcher.trace={tree.folder}", launcher="replay")
    assert again.commits["bytes_up"].tolist() == tree.commits["bytes_up"].tolist()


@pytest.mark.parametrize(
    ("overrides", "told"),
    [
        (["optimizer=adag"], "not quorum=1; choose a synchronous optimizer"),
        (["optimizer=easgd"], "its replies differ from worker to worker"),
    ],
)
def test_what_cannot_be_added_up_is_refused_before_training(tmp_path: Path, overrides: list[str], told: str) -> None:
    with pytest.raises(ConfigError, match=told) as caught:
        run(tmp_path, "launcher.exchange=allreduce", *overrides)
    assert str(caught.value).startswith("launcher.exchange=allreduce: ")
    assert str(caught.value).endswith(", or launcher.exchange=server")
    assert not list(tmp_path.glob("*/commits*"))
