"""A model whose local states, snapshots and checkpoints go through scratch files."""

import numpy as np
import pytest

import distopt
from distopt.launchers.ray.transport.shared_memory import spills
from distopt.runs import checkpoints
from distopt.system.files import scratch

pytestmark = [pytest.mark.slow, pytest.mark.ray]

LARGE = "workers=2 model.hidden=[2200,2200] optimizer=diloco optimizer.window=2 epochs=null steps=12 evaluate.points=3"


def test_it_resumes_to_the_result_of_an_uninterrupted_simulation(tmp_path):
    words = [*LARGE.split(), "evaluate.share=null", "checkpoint.every=1", f"output={tmp_path}"]
    expected = distopt.run([*words, "launcher=sim", "name=sim"])
    kept = 8 * expected.info["parameters"]
    assert spills(2, kept)
    assert kept > 2 * scratch.PIECE

    write = checkpoints.write

    def interrupt(*arguments):
        write(*arguments)
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patch.setattr(checkpoints, "write", interrupt)
        distopt.run([*words, "name=ray"])
    found = distopt.run([*words, "name=ray"])
    assert 0 < found.info["resumed"][0]["update"] < 6
    assert found.events.query("kind == 'returned'")["kept"].tolist() == [1, 1]
    shared = found.evals[found.evals["update"].isin(expected.evals["update"])]  # it evaluates its checkpoint too
    assert shared["loss"].tolist() == pytest.approx(expected.evals["loss"].tolist(), rel=1e-3)
    with np.load(expected.folder / "model.npz") as one, np.load(found.folder / "model.npz") as other:
        for name in one.files:
            np.testing.assert_allclose(one[name], other[name], atol=1e-4)
