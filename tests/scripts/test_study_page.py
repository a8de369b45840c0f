"""The study's page follows from its committed searches."""

import json

from scripts.study import page, searches
from scripts.study.__main__ import RESULTS


def test_the_page_is_that_of_the_searches():
    assert (RESULTS / "study" / "study.md").read_text(encoding="utf-8") == page.text(RESULTS / "study"), "make study"


def test_the_searches_are_of_todays_workloads():
    made = [each for own in page.panels(RESULTS / "study").values() for each in own]
    assert made
    assert all(each["overrides"].startswith(searches.WORKLOADS[each["workload"]]) for each in made)


def test_a_setting_that_cannot_be_retimed_is_no_miss():
    def search(updates, *lines):
        return {"windows": [{"optimizer": "fedbuff", "updates": updates}], "lines": lines}

    line = {"cluster": "stragglers", "optimizer": "fedbuff", "times": [searches.STEP_S] * len(searches.RATIOS)}
    found = page.steps([search(50, line), search(50), search(None)], "stragglers", "fedbuff")
    assert found[:, 0].tolist() == [1, float("inf")]


def test_the_larger_model_was_trained_with_todays_finalists():
    larger, search = (
        json.loads((RESULTS / "study" / name).read_text()) for name in ("larger.json", "searches/mnist-8-0.json")
    )
    finalists = [row for row in search["finalists"] if (row["cluster"], row["ratio"]) == searches.CONFIRMED[-1]]
    assert [{key: row[key] for key in finalists[0]} for row in larger] == finalists, (
        "delete larger.json, and make study"
    )
