"""For each pair of dialects, a later file gives the numbers that it gives alone, or the run warns."""

from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from distopt import datasets
from distopt.datasets.encoding import Source
from distopt.system.files import text

#: the separator or format, and the decimal sign
DIALECTS = [(",", "."), (";", "."), (";", ","), ("\t", "."), ("\t", ","), ("|", "."), ("jsonl", "."), ("parquet", ".")]
LENGTHS = 1.001 + 0.25 * np.arange(24)  # with three decimals, each could be thousands
SETTINGS = {"name": "csv", "standardize": False}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def write(name, dialect, unit=""):
    """Write the lengths; with a unit they are kept as text until their column is parsed."""
    form, decimal = dialect
    texts = [f"{length:.3f}{unit}".replace(".", decimal) for length in LENGTHS]
    table = pd.DataFrame({"length": texts, "label": ["a", "b"] * 12})
    if form == "parquet":
        (table if unit else table.assign(length=LENGTHS)).to_parquet(name)
    elif form == "jsonl":
        table.to_json(name, orient="records", lines=True)
    else:
        table.to_csv(name, sep=form, index=False)
    return name


def read_later(first, later, role, **options):
    """Return the later file's lengths, and the warnings about its dialect."""
    if role == "shard":
        data = datasets.load(SETTINGS | {"file": "part-*", "validation_file": first}, **options)
    elif role == "validation":
        data = datasets.load(SETTINGS | {"file": first, "validation_file": later}, **options)
    else:
        trained = datasets.load(SETTINGS | {"file": first, "validation_file": first}, **options)
        source = Source("init_from=run", trained.encoding)
        data = datasets.load(SETTINGS | {"file": later, "validation_file": later}, source=source, **options)
    rows = data.validation[0][:] if role == "validation" else data.train[0][:][-len(LENGTHS) :]
    return rows[:, 0], [each for each in data.warnings if "like the first table" in each]


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["", " €"])
@pytest.mark.parametrize("role", ["shard", "shard on disk", "validation", "init_from"])
def test_a_later_file_is_read_as_alone_or_warns(role, unit):
    on_disk = ("file",) if role.endswith("disk") else ()
    for first, later in product(DIALECTS, repeat=2):
        files = write("part-1", first, unit), write("part-2", later, unit)
        lengths, warnings = read_later(*files, role.split()[0], on_disk=on_disk)
        inherits = first[1] != later[1] and (
            first[0] == later[0] or later[0] == "jsonl" or (later[0] == "parquet" and unit)
        )
        if inherits:
            assert f"part-2: read like the first table, with dataset.decimal='{first[1]}'" in warnings[0], (
                first,
                later,
            )
        else:
            assert lengths == pytest.approx(LENGTHS), (first, later)
            assert not warnings, (first, later)


def test_a_file_that_is_ambiguous_alone_inherits_and_warns():
    with open("part-2", "w") as file:
        file.write("length\tlabel\n1,250\ta\n7\tb\n")
    lengths, warnings = read_later(write("part-1", (";", ",")), "part-2", "validation")
    assert lengths.tolist() == [1.25, 7]
    assert "by which 1,250 is 1.25" in warnings[0]


@pytest.mark.parametrize(("sep", "town", "is_inherited"), [(";", "Ł", True), (",", "Ł", False), (";", "Jamón", False)])
def test_an_inherited_encoding_warns_if_it_changes_the_text(sep, town, is_inherited):
    polish = pd.DataFrame({"town": ["Łódź żółć", "Kraków"] * 12, "label": ["a", "b"] * 12})
    polish.to_csv("part-1", sep=";", index=False, encoding="cp1250")
    polish.assign(town=town).to_csv("part-2", sep=sep, index=False, encoding="cp1250")
    trained = datasets.load(SETTINGS | {"file": "part-1", "encoding": "cp1250"})
    files = {"file": "part-1", "validation_file": "part-2", "categorical": ["town"]}
    data = datasets.load(SETTINGS | files, source=Source("init_from=run", trained.encoding))
    assert text.encoding(Path("part-2")) != "cp1250"
    assert (
        any("part-2: read like the first table, with dataset.encoding=cp1250" in each for each in data.warnings)
        == is_inherited
    )


def test_an_inherited_lack_of_a_header_warns():
    table = pd.DataFrame({"colour": ["rare", *["red", "blue"] * 20], "shape": ["oval", *["flat", "tall"] * 20]})
    table = table.assign(edible=np.resize(["yes", "no"], 41))
    pd.concat([table[1:], table, table]).to_csv("part-1", index=False, header=False)
    table[:20].to_csv("part-2", index=False, header=False)
    data = datasets.load({"name": "csv", "label": -1, "file": "part-1", "validation_file": "part-2"})
    assert len(data.validation[0]) == 20
    assert any("with dataset.header=false" in each for each in data.warnings)
