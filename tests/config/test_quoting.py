"""Paths and names are taken as the shell passes them, and what Hydra's grammar means stays."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from omegaconf import OmegaConf

from distopt.cli import main
from distopt.config import combine, compose
from distopt.config.grammar import parse
from distopt.config.quoting import literal, single
from distopt.config.spaces import space
from distopt.errors import ConfigError
from distopt.schema.overrides import Overrides
from distopt.schema.spelling import quoted

TEXTS = [
    *("Größe (2).csv", "Q&A.csv", "data/*.parquet", "part-[0-9].csv", "[old] data [2]", "data/{a,b}.csv", "数据.csv"),
    *("year=2024/part.csv", "Bob's.csv", "'90s.csv", 'a "b".csv', "run(1)", "range(1).csv", "#1!;<x>", "a:)", "a\nb"),
    *("2024_01", "1.10", "1e3", "007", "True", "nan", "Sales, net", "a,", "é\\"),
]


def value(word: str) -> object:
    return parse(single([word]))[0].value()


@pytest.mark.parametrize("key", ["dataset.file", "output", "name", "+dataset.label", "dataset.key", "init_from"])
def test_paths_and_names_are_taken_as_they_are(key: str) -> None:
    assert [value(f"{key}={text}") for text in TEXTS] == TEXTS


@pytest.mark.slow
@given(text=st.text("aé1_.,=[](){}'\" \\&", max_size=8))
def test_quoting_twice_changes_nothing_and_quoted_text_is_kept(text: str) -> None:
    once = literal(f"name={text}")
    assert literal(once) == once
    assert value(f"name={quoted(text)}") == text


@pytest.mark.parametrize(
    ("word", "meant"),
    [
        *(("name=null", None), ('name="null"', "null"), ("name=123", "123"), ("name=[draft]", "[draft]")),
        *((r"name=a\,b\(1\)", "a,b(1)"), ("output=${oc.env:OUT,x}/é", "${oc.env:OUT,x}/é"), ("seed=1_0", 10)),
        *(("dataset.label=3", 3), ("dataset.index_col=false", False), ("dataset.features=20", 20)),
        *(("dataset.sep=,", ","), ("dataset.sep=;", ";"), ("dataset.sep=~", "~"), ("dataset.sep=\t", "\t")),
        ("dataset.features=[Größe, Preis (€),2,0.5,'a,]b']", ["Größe", "Preis (€)", 2, "0.5", "a,]b"]),
        *(("dataset.label=[a,ü]", ["a", "ü"]), ("dataset.na_values=[-999,?,n/a]", ["-999", "?", "n/a"])),
        *(("model=./mödel (1).py:Net", "./mödel (1).py:Net"), ("+model.names=[é,1.5]", ["é", 1.5])),
        ("model.revision=123", 123),
        pytest.param("dataset.file=~/é.csv", str(Path.home() / "é.csv"), id="dataset.file in the home folder"),
    ],
)
def test_what_a_value_means(word: str, meant: object) -> None:
    assert (value(word), type(value(word))) == (meant, type(meant))


def test_a_revision_of_digits_is_text_for_a_pretrained_model() -> None:
    assert parse(["model=hf", "model.revision=1234e56"])[1].value() == "1234e56"


@pytest.mark.parametrize("word", ["model.hidden=[64,", "seed=range(1,", "seed=1,,2", "seed={a", "seed='1", "é"])
def test_broken_syntax_is_still_refused(word: str) -> None:
    with pytest.raises(ConfigError, match="cannot be parsed"):
        parse([word])


def test_bytes_that_are_no_text_are_refused() -> None:
    with pytest.raises(ConfigError, match="is not UTF-8"):
        compose(["name=caf\udce9"])


def swept(word: str) -> list[object]:
    return [OmegaConf.select(run.config, word.partition("=")[0]) for run in combine(["dataset=csv", word])]


def test_sweeps_have_such_values_too() -> None:
    assert swept("dataset.file=é.csv,b (1, 2).csv,1_0") == ["é.csv", "b (1, 2).csv", "1_0"]
    assert swept("output=choice(1.10,ü (2))") == ["1.10", "ü (2)"]
    assert swept("name=range(2)") == ["0", "1"]


def test_the_files_that_exist_say_what_a_comma_means(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("Sales, 2024.csv", "a.csv", "b.csv"):
        Path(name).touch()
    assert swept("dataset.file=Sales, 2024.csv") == ["Sales, 2024.csv"]
    assert swept("dataset.file=a.csv,b.csv") == ["a.csv", "b.csv"]
    with pytest.raises(ConfigError, match="several values are several runs"):
        compose(["dataset=csv", "dataset.file=a.csv,b.csv"])


@pytest.mark.slow
def test_own_files_may_have_such_names(tmp_path: Path) -> None:
    folder = tmp_path / "Bob's (1)"
    (folder / "cluster").mkdir(parents=True)
    for name in ("2024", "büro"):
        (folder / "cluster" / f"{name}.yaml").write_text(f"defaults: [homogeneous, _self_]\nname: '{name}'\n")
    assert [run.config.cluster.name for run in combine(["cluster=2024,büro"], str(folder))] == ["2024", "büro"]


def test_hydra_shows_them(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", [])
    assert main(["run", "name=1_0", "output=Q&A (é)", "--cfg", "job"]) == 0
    shown = OmegaConf.create(capsys.readouterr().out)
    assert (shown.name, shown.output) == ("1_0", "Q&A (é)")


@pytest.mark.slow
def test_ranges_count_in_decimals() -> None:
    assert swept("local.learning_rate=range(0.1,0.31,0.1)") == [0.1, 0.2, 0.3]
    assert swept("local.learning_rate=range(0.7,0.4,-0.1)") == [0.7, 0.6, 0.5]
    assert sorted(swept("local.learning_rate=shuffle(range(0,0.9,0.3))")) == [0.0, 0.3, 0.6]
    (found,) = space(Overrides.parse(["local.learning_rate=range(0.1,0.4,0.1)"]), compose()).values()
    assert found.values == ("0.1", "0.2", "0.3")


@pytest.mark.parametrize("numbers", ["0,1,0", "0,1,0.0", "0,nan,1"])
def test_a_range_without_steps_is_refused(numbers: str) -> None:
    with pytest.raises(ConfigError, match="STEP not 0"):
        combine([f"epochs=range({numbers})"])
