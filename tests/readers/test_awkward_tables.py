"""Tables as surveys, spreadsheets and arithmetic leave them."""

import shlex

import numpy as np
import pandas as pd
import pytest
import yaml

from distopt import datasets
from distopt.errors import DataError

RNG = np.random.default_rng(0)
SURVEY = pd.DataFrame(
    {
        "Respondent ID": np.arange(60) + 1000,
        "Do you cycle?": np.resize(["Often", "Never", "Rarely"], 60),
        "How did you hear of us?": np.resize(["Email", "", "", "", "Email"], 60),
        "label": np.resize(["Yes", "No"], 60),
    }
)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def load(table, header=True, **settings):
    table.to_csv("table.csv", index=False, header=header)
    return datasets.load({"name": "csv", "file": "table.csv", **settings})


@pytest.mark.slow
@pytest.mark.parametrize("columns", [slice(None), slice(1, None)], ids=["identifiers", "only words"])
@pytest.mark.parametrize(
    "subheaders",
    [[["", "Response", "Email", "Response"]], [["", "Cycling", "Source", "Buys"], ["", "{Q1}", "{Q2}", "{Q3}"]]],
    ids=["one row", "two rows"],
)
def test_the_further_header_rows_of_a_survey_are_no_samples(subheaders, columns):
    exported = pd.concat([pd.DataFrame(subheaders, columns=SURVEY.columns), SURVEY]).iloc[:, columns]
    data, expected = load(exported), load(SURVEY.iloc[:, columns])
    assert data.encoding.classes.tolist() == ["No", "Yes"]
    np.testing.assert_array_equal(data.train[0], expected.train[0])
    assert f"{len(subheaders)} more header row(s) skipped" in data.told[0]
    assert load(exported, skip_rows=0).classes == 2 + len(subheaders)


@pytest.mark.parametrize("first", [["", "Daily", "Radio", "Yes"], [7, "Daily", "Radio", "Maybe"]])
def test_a_first_sample_with_rare_answers_is_kept(first):
    data = load(pd.concat([pd.DataFrame([first], columns=SURVEY.columns), SURVEY]))
    assert data.size + len(data.validation[1]) == 61


def test_a_column_that_varies_only_by_rounding_is_constant():
    columns = {
        "sum": [0.3, 0.1 + 0.2],
        "imputed": [0.1, 0.1, np.nan],
        "large": [1e15, 1e15 + 1],
        "small": [1e-20, 2e-20],
    }
    table = pd.DataFrame({name: np.resize(cells, 300) for name, cells in columns.items()}).assign(
        label=RNG.choice(2, 300)
    )
    table.to_parquet("table.parquet")
    settings = {"name": "parquet", "file": "table.parquet"}
    data = datasets.load(settings)
    assert np.isinf(data.encoding.std).tolist() == [True, True, False, False]
    assert "constant: sum, imputed" in data.told[0]


@pytest.mark.parametrize("decimal", ".,")
def test_a_word_among_targets_gets_a_remedy_that_works(decimal):
    prices = [f"{i}{decimal}5" for i in range(40)]
    prices[7:10] = "on request", "it's free", "-1"
    table = pd.DataFrame({"size": RNG.integers(99, size=40), "label": prices})
    with pytest.raises(DataError, match="text such as 'on request' in 2 rows") as caught:
        load(table, kind="numbers", na_values=["-1"])
    (override,) = shlex.split(str(caught.value).rpartition(", set ")[2])
    data = load(table, kind="numbers", na_values=yaml.safe_load(override.removeprefix("dataset.na_values=")))
    assert data.size + len(data.validation[1]) == 37


def test_three_columns_without_a_header_may_be_ratings():
    table = pd.DataFrame({"user": RNG.integers(50, size=200), "item": RNG.integers(60, size=200)})
    stars = RNG.integers(1, 6, 200)
    with pytest.raises(DataError, match=r"set dataset=ratings model=factorisation$"):
        load(table.assign(rating=stars / 2), header=False)
    assert any("dataset=ratings" in warning for warning in load(table.assign(rating=stars), header=False).warnings)
    with pytest.raises(DataError, match=r"choose one of 0, 1, 2$"):
        load(table.assign(rating=stars) / 7, header=False)
