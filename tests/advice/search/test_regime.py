"""An advice states its rounds, and draws no conclusion for a large model from a few of them."""

import json

import pytest

pytestmark = pytest.mark.slow

QUESTION = "advise model=booth dataset=none local=sgd workers=4 steps=400 target=0.5 compression=none trials=2"
QUESTION += " optimizer=synchronous,diloco,agn optimizer.window=8 fragments.overlap=0 final_seeds=1 cluster=wan"


@pytest.mark.parametrize("proxy", ["null", "1e9"])
def test_few_rounds_are_named_and_limit_the_conclusion_for_a_proxy(command, tmp_path, proxy):
    overrides = f"cluster.step.seconds=0.001 cluster.proxy_for={proxy} output={tmp_path}"
    text = " ".join(command(*f"{QUESTION} {overrides}".split())[1].split())
    rows = {row["optimizer"]: row for row in json.loads((tmp_path / "advice.json").read_text())["rows"]}
    assert rows["diloco"]["rounds"] == rows["diloco"]["updates"]
    assert rows["agn"]["rounds"] == rows["agn"]["updates"] / 4
    notes = " ".join(json.loads((tmp_path / "advice.json").read_text())["notes"])
    assert f"DiLoCo {rows['diloco']['rounds']:.0f}" in notes
    assert "needs about" not in notes, "the target has held"
    assert ("does not pay" in text, "too short" in text) == (proxy == "null", proxy != "null")
    assert "on 4 workers needs no fewer steps" in notes, "exact gradients gain nothing from a larger batch"
