"""A run of an earlier release resumes on today's reading of its data, unless that gives other samples."""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt.errors import ResultsError
from distopt.readers.objects import scan
from distopt.system.files import digest
from tests.compat.snapshots import date_back

pytestmark = pytest.mark.slow

RUN = "launcher=sim workers=2 model=logistic evaluate.points=1"
TABLE = pd.DataFrame({"x": np.arange(40) / 7, "town": ["north", "south"] * 20, "label": list("aabb") * 10})


@pytest.fixture(autouse=True)
def in_scratch_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def edit_info(folder, **entries):
    info = json.loads((folder / "run.json").read_text())
    (folder / "run.json").write_text(json.dumps(info | entries))


def store_table_run():
    Path("t.csv").write_text(TABLE.to_csv(index=False))
    folder = distopt.run(RUN, "dataset.file=t.csv steps=20 checkpoint.every=1").folder
    date_back(folder, "0.11")
    return folder


def test_a_table_that_was_read_as_today_resumes():
    assert distopt.run(resume=store_table_run(), steps=40, trust_code=True).finished


def test_a_run_with_other_rows_is_refused_and_its_weights_continue():
    folder = store_table_run()
    edit_info(folder, train_samples=33)
    with pytest.raises(ResultsError, match=r"(?s)it had 33 training samples, and today's reading gives 32.*init_from="):
        distopt.run(resume=folder, steps=40, trust_code=True)
    assert distopt.run(RUN, "dataset.file=t.csv steps=20", init_from=folder).finished


def test_a_run_whose_file_is_refused_today_gets_the_cause():
    folder = store_table_run()
    Path("t.csv").write_text(TABLE.to_csv(index=False).replace("north", '"north', 1).replace("south", 'south"', 1))
    edit_info(folder, contents={"dataset.file": digest.of_file("t.csv")})
    with pytest.raises(ResultsError, match=r"(?s)line 2: a quotation mark.*init_from="):
        distopt.run(resume=folder, steps=40, trust_code=True)


def make_pairs():
    return [(np.full(4, i / 64, np.float32), i % 2) for i in range(64)]


@pytest.mark.parametrize(
    ("release", "is_large", "resumes"), [("0.12", True, True), ("0.12", False, False), ("0.13", True, False)]
)
def test_only_a_hash_that_was_made_otherwise_is_not_compared(monkeypatch, release, is_large, resumes):
    if is_large:
        monkeypatch.setattr(scan, "LARGE", 100)
    run = distopt.run(RUN, f"dataset={__name__}:make_pairs steps=20 checkpoint.every=1")
    date_back(run.folder, release)
    edit_info(run.folder, contents=run.info["contents"] | {"dataset.content": "0" * 32})
    if resumes:
        assert distopt.run(resume=run.folder, steps=40, trust_code=True).finished
    else:
        with pytest.raises(ResultsError, match="other data from"):
            distopt.run(resume=run.folder, steps=40, trust_code=True)
