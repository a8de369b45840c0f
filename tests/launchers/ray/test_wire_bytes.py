"""While the clock runs, the hosts' interfaces carry the bytes that the run records, and hardly any others."""

from typing import NamedTuple

import pytest

from distopt.launchers.ray.modes import MODES
from distopt.records import WIDE
from distopt.runs import results
from scripts.tools.network import Network, unavailable
from scripts.tools.observation import observe_run

pytestmark = pytest.mark.slow

WHY = unavailable()
TASK = "workers=2 model.hidden=[512,512] batch_size=4 optimizer.window=2"
BESIDE_THE_METHOD = "evaluate.every=4 evaluate.samples=4 checkpoint.seconds=3600"
INT8 = "compression=both compression@compression.commits=int8"
SENT = ("bytes_up",)
BOTH_WAYS = ("bytes_up", "bytes_down")


class Row(NamedTuple):
    overrides: str
    columns: tuple[str, ...]  # with the bytes that go from host to host, each counted once
    share: float = 1  # of these, that which is not for a shard on the sender's host


ROWS = {
    "server": Row(f"optimizer=diloco {INT8} fragments.overlap=1", BOTH_WAYS),
    "shards": Row(f"optimizer=diloco {INT8} cluster.server.colocated=true", BOTH_WAYS, share=1 / 2),
    "regions": Row("optimizer=hierarchical optimizer.period=2", WIDE),
    "allreduce": Row("optimizer=diloco compression=int8 fragments.overlap=1 launcher.exchange=allreduce", SENT),
    "gossip": Row("optimizer=sgp optimizer.overlap=1", SENT),
}


@pytest.mark.ray
@pytest.mark.skipif(WHY is not None, reason=str(WHY))
@pytest.mark.parametrize("mode", MODES)
def test_the_bytes_on_the_wire_are_those_recorded(tmp_path, mode):
    row = ROWS[mode]
    overrides = f"{TASK} {BESIDE_THE_METHOD} {row.overrides}".split()
    with Network(0, 1, 1, rate=8e6) as network, observe_run(network, overrides, tmp_path) as run:
        run.wait_for_rounds(5)
        span = run.observe_rounds(60)
    assert results.load(tmp_path / "run").info["mode"] == mode
    recorded = row.share * span.commits[list(row.columns)].sum().sum()
    assert span.wire_bytes / recorded == pytest.approx(1, abs=0.15)
