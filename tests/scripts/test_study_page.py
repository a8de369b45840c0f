"""The study's page follows from its committed searches."""

from scripts.study import page, searches
from scripts.study.__main__ import RESULTS


def test_the_page_is_that_of_the_searches():
    assert (RESULTS / "study" / "study.md").read_text(encoding="utf-8") == page.text(RESULTS / "study"), "make study"


def test_the_searches_are_of_todays_workloads():
    made = [each for own in page.panels(RESULTS / "study").values() for each in own]
    assert made
    assert all(each["overrides"].startswith(searches.WORKLOADS[each["workload"]]) for each in made)
