"""The user's data set and loss reach workers on a host that cannot see the user's folder."""

import pytest

from scripts.tools.network import Network, unavailable
from scripts.tools.processes import Launched
from tests.launchers.ray.network_runs import arguments, assert_replayed
from tests.pytorch.tutorial import blocks

WHY = unavailable()
pytestmark = [pytest.mark.slow, pytest.mark.ray, pytest.mark.skipif(WHY is not None, reason=str(WHY))]

WITNESS = """
import os
with open({log!r}, "a") as log:
    print(os.path.exists({file!r}), file=log)
"""
#: `ip netns exec` gives the driver mounts of its own
PRIVATE = 'mount -t tmpfs private mine && mv task.py mine && exec "$@"'


def test_workers_augment_with_code_that_only_the_driver_can_read(tmp_path):
    (tmp_path / "mine").mkdir()
    file, log = tmp_path / "mine" / "task.py", tmp_path / "imports"
    (tmp_path / "task.py").write_text(blocks("python")[0] + WITNESS.format(log=str(log), file=str(file)))
    words = f"model={file}:Net", f"dataset={file}:data", f"model.loss={file}:loss", "optimizer=diloco", "steps=40"
    with Network(0, 1) as network:
        before = [*network.on(1), "sh", "-c", PRIVATE, "sh"]
        with Launched(*arguments(network, *words), cwd=tmp_path, before=before, **network.environment) as launched:
            assert launched.end() == 0, launched.output
    driver, *workers = log.read_text().split()
    assert (driver, {*workers}) == ("True", {"False"})
    assert_replayed(tmp_path)
