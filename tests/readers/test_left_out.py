"""What is known to be no sample or no feature is left out and listed: the rest is as if it had never been there."""

import numpy as np
import pandas as pd
import pytest

from distopt import datasets
from distopt.cli import main
from distopt.datasets.encoding import Source
from distopt.readers.tabular import conversion, frames, leaks

ROWS = 200
RNG = np.random.default_rng(0)
SHOPS = pd.DataFrame(
    {
        "shop": RNG.choice(["north", "south", "west"], ROWS),
        "units": RNG.integers(1, 9, ROWS),
        "staff": RNG.normal(20, 3, ROWS).round(1),
        "label": RNG.lognormal(4, 0.5, ROWS).round(2),
    }
)
NUMERIC = SHOPS.drop(columns="shop")
SORTED = NUMERIC.assign(label=np.repeat(["ill", "well"], ROWS // 2))
CODES = np.repeat([0, 1], ROWS // 2)


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture(params=[None, 40, 67], ids=["in memory", "on disk", "on disk in other pieces"])
def _anywhere(request, monkeypatch):
    if request.param:
        monkeypatch.setattr(conversion, "SHARE", 0)
        monkeypatch.setattr(frames, "PIECE", frames.ROOM * 4 * request.param)


def read(table, source=None, **settings):
    table.to_csv("t.csv", index=False)
    return datasets.load({"name": "csv", "file": "t.csv", **settings}, source=source)


def list_arrays(data):
    return [array[:] for array in (*data.train, *data.validation)]


def append(*rows):
    return pd.concat([SHOPS, pd.DataFrame(rows)])


SUMMARIES = {
    "row 201 (Total)": append({**NUMERIC.sum(), "shop": "Total"}),
    "row 201 (totals)": append(dict(NUMERIC.sum())),
    "row 201 (totals) in one column": append({"label": SHOPS.label.sum()}),
    "row 201 (Average)": append({**NUMERIC.mean().round(1), "shop": "Average"}),
    "row 201 (Grand total)": append({**(0.6 * NUMERIC.sum()).round(), "shop": "Grand total"}),
    "row 201 (Sum), row 202 (Mean)": append({**NUMERIC.sum(), "shop": "Sum"}, {**NUMERIC.mean(), "shop": "Mean"}),
    "row 201 (TOTAL)": append({"units": "TOTAL", "label": SHOPS.label.sum()}),
}


@pytest.mark.slow
@pytest.mark.usefixtures("_anywhere")
@pytest.mark.parametrize("listed", SUMMARIES)
def test_summaries_are_no_samples(listed):
    expected = list_arrays(read(SHOPS, kind="numbers"))
    for _ in range(2):  # a converted table is then in the cache
        data = read(SUMMARIES[listed], kind="numbers")
        np.testing.assert_equal(list_arrays(data), expected)
        assert (data.told[1], data.warnings) == (
            f"t.csv: left out as a summary of the other rows: {listed.partition(' in ')[0]}",
            (),
        )


def test_a_median_is_no_sample():
    data = read(append({"label": SHOPS.label.median(), "shop": "Median:"}), kind="numbers")
    np.testing.assert_equal(list_arrays(data), list_arrays(read(SHOPS, kind="numbers")))


def test_totals_may_come_first_and_in_a_validation_file():
    pd.concat([NUMERIC.sum().to_frame().T, NUMERIC]).to_csv("other.csv", index=False)
    data = read(NUMERIC, kind="numbers", validation_file="other.csv")
    np.testing.assert_array_equal(data.validation[1], data.train[1])


@pytest.mark.parametrize(
    ("table", "settings"),
    [
        (append({"shop": "Total", "units": 8, "staff": 31.5, "label": 90}), {}),
        (append({"shop": "Average", "units": 1, "staff": 15, "label": 30}), {}),
        (pd.DataFrame({"batch": 2 ** np.arange(20), "label": RNG.normal(size=20)}), {}),
        (NUMERIC[:17].assign(units=[32, *[2] * 16]), {}),
        (append(dict(NUMERIC.sum())), {"clean": False}),
    ],
    ids=["a company", "a grade", "powers of two", "half of all by accident", "not cleaned"],
)
def test_other_last_rows_are_samples(table, settings):
    data = read(table, kind="numbers", **settings)
    assert data.size + len(data.validation[1]) == len(table)


LEAKS = {
    "caseId (row numbers)": RNG.permutation(9 * ROWS)[:ROWS],
    "entry (row numbers)": np.delete(np.arange(ROWS + 2), [5, 70]),
    "order (row numbers)": RNG.permutation(ROWS),
    "code (the label once more)": 7 * CODES,
    "state (the label once more)": np.array(["b", "a"])[CODES],
}


@pytest.mark.slow
@pytest.mark.usefixtures("_anywhere")
@pytest.mark.parametrize("listed", LEAKS)
def test_row_numbers_and_copies_of_the_label_are_no_features(listed, monkeypatch):
    monkeypatch.setattr(leaks, "ROWS", ROWS // 2)
    order = np.arange(ROWS) if "entry" in listed else np.argsort(np.arange(ROWS) % 100, kind="stable")
    name, table = listed.split()[0], SORTED.iloc[order]
    table.to_csv("other.csv", index=False)
    expected = list_arrays(read(table, validation_file="other.csv"))
    table = table.copy()
    table.insert(1, name, LEAKS[listed][order])
    data = read(table, validation_file="other.csv")
    np.testing.assert_equal(list_arrays(data), expected)
    assert (data.told[0].endswith(f"left out: {listed}"), data.warnings) == (True, ())
    named = read(table, features=["units", name])
    assert named.shape == read(table, Source("init_from=run", named.encoding)).shape == (2,)


@pytest.mark.parametrize(
    ("column", "settings"),
    [
        (np.arange(ROWS) + 1821, {}),
        (np.arange(ROWS), {"index_col": False}),
        (np.sort(RNG.permutation(9 * ROWS)[:ROWS]), {}),
        (7 * CODES, {"categorical": ["other"]}),
        (np.r_[7 * CODES[:-1], 0], {}),
    ],
    ids=["years", "no index", "a sorted measurement", "named", "one exception"],
)
def test_other_columns_stay(column, settings, monkeypatch):
    monkeypatch.setattr(leaks, "ROWS", 30)
    assert read(SORTED.assign(other=column), **settings).shape == (3,)


def test_the_only_feature_stays_with_a_warning():
    data = read(pd.DataFrame({"code": CODES, "flat": 1, "label": CODES}))
    assert data.shape == (2,)
    assert "column code is the label once more" in data.warnings[0]


def test_an_agreement_that_may_be_chance_is_no_copy():
    assert read(SORTED.assign(other=CODES).iloc[94:106]).shape == (3,)


@pytest.mark.slow
def test_a_tuning_lists_what_it_leaves_out(capsys):
    SORTED.assign(code=CODES).to_csv("t.csv", index=False)
    words = "launcher=sim model=logistic dataset.file=t.csv workers=1 steps=2 trials=1 seeds=1 final_seeds=2"
    assert main(["tune", *words.split(), "optimizer=sequential", "processes=1"]) == 0
    assert "".join(capsys.readouterr()).count("left out: code (the label once more)") == 1


@pytest.mark.parametrize("row", range(0, 100, 20))
def test_a_copy_is_verified_on_the_rows_outside_the_sample(row, monkeypatch):
    monkeypatch.setattr(leaks, "ROWS", 60)
    assert read(SORTED.assign(other=np.where(np.arange(ROWS) == row, 1, CODES))).shape == (3,)
