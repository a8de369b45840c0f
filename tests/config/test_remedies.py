"""A printed remedy passes a real shell and Hydra, and gives its setting the value that was meant."""

import shlex
from pathlib import Path

import pytest
from hydra.core.override_parser.overrides_parser import OverridesParser
from hypothesis import given
from hypothesis import strategies as st
from omegaconf import OmegaConf

from distopt.cluster import files
from distopt.config import compose
from distopt.errors import ConfigError, ResultsError
from distopt.runs import recorder
from distopt.schema.spelling import quoted, spell_override, spell_remedy, unquoted
from distopt.system.terminal import printable, wrapped
from tests.config.pasting import paste

AWKWARD = [
    *("owner's zip code", 'the "best" one', "'both\" kinds", "a,b", " padded ", "[1]", "{a:b}", "f(x)", "a=b", "~x"),
    *("$HOME", "$(echo x)", "`echo x`", "a;b", "a&b", "a|b", "<x>", "#1", "wow!", "*", "?", "50%", "Größe", "数据"),
    *("back\\slash", "end\\", 'x\\"', "${seed}", "\\${seed}", "two\nlines", "tab\there", "it's\r\n\\n1", "\u2028"),
    *("null", "True", "nan", "-inf", "007", "1_000", "1.10", "-1", "1e3", "1E-3", ".5", "range(3)", "-", "a:b", ""),
]


def read(override: str) -> object:
    value = OverridesParser.create().parse_override(override).value()
    return OmegaConf.to_container(OmegaConf.create({"key": value}), resolve=True)["key"]


def test_awkward_values_pass_a_shell_and_hydra():
    values = [*AWKWARD, AWKWARD, 3, -0.5, 1e-9, True, None, [], [[1, "1"], None], {"a": "b c", "d": [False]}]
    line = " ".join(spell_remedy("key", value) for value in values)
    assert printable(line) == line
    found = [read(word) for word in paste(line)]
    assert list(map(repr, found)) == list(map(repr, values))


@pytest.mark.slow
def test_awkward_names_reach_the_configuration():
    names = [name for name in AWKWARD if name]
    remedies = [spell_remedy("dataset.categorical", names), spell_remedy("dataset.file", Path("Bob's, ${1}.csv"))]
    dataset = compose(["dataset=csv", *paste(" ".join(remedies))]).dataset
    assert list(dataset.categorical) == names
    assert dataset.file == "Bob's, ${1}.csv"


@pytest.mark.slow
@given(text=st.text("ae10_.-:*,[{}'\" \\$", max_size=7))
def test_any_text_stays_that_text(text):
    words = shlex.split(f"{spell_remedy('key', text)} {spell_remedy('key', [text, text])}")
    assert [read(word) for word in words] == [text, [text, text]]


def test_the_override_of_a_stored_setting_keeps_its_interpolation(monkeypatch):
    monkeypatch.setenv("FOLDER", "there")
    assert read(spell_override("key", "${oc.env:FOLDER}/a b")) == "there/a b"


@pytest.mark.parametrize(
    ("value", "spelled"),
    [
        ("price", "key=price"),
        (Path("/1/a-b.csv"), "key=/1/a-b.csv"),
        (("a", 2), "'key=[a,2]'"),
        (None, "key=null"),
    ],
)
def test_plain_values_get_no_needless_quotes(value, spelled):
    assert spell_remedy("key", value) == spelled


FOLDER = 'Bob\'s "new" runs, $HOME (2)'


def follow(message: object, start: str) -> list[str]:
    """Return the words that a shell makes of the end of a message."""
    return paste(str(message).rpartition(start)[2].replace(":NAME", ":second"))


@pytest.mark.slow
@pytest.mark.parametrize("group", ["model", "optimizer", "dataset"])
def test_the_remedy_for_a_file_of_several_functions_can_be_pasted(tmp_path, group):
    (file := tmp_path / FOLDER / "mine.py").parent.mkdir()
    file.write_text("def first():\n    pass\n\n\ndef second():\n    pass\n")
    with pytest.raises(ConfigError) as caught:
        compose(paste(spell_remedy(group, file)))
    config = compose(follow(caught.value, "; write "))
    assert config[group]["factory" if group == "dataset" else "name"] == f"{file}:second"


@pytest.mark.slow
def test_the_command_for_a_calibrated_cluster_can_be_pasted(tmp_path):
    told = files.write(
        tmp_path / FOLDER / "cluster" / "our lab.yaml",
        {"defaults": ["homogeneous", "_self_"], "name": "lab"},
        "measured",
    )
    _, _, _, folder, *overrides = follow(told, "use it: ")
    assert compose(overrides, folder).cluster.name == "lab"


def test_the_remedy_for_a_folder_that_is_taken_can_be_pasted(tmp_path, monkeypatch):
    (tmp_path / FOLDER).mkdir()
    monkeypatch.setattr(recorder.checkpoints, "exists", lambda folder: True)
    monkeypatch.setattr(recorder, "unfinished", lambda folder: True)
    with pytest.raises(ResultsError) as caught:
        recorder.require_place({"output": tmp_path, "name": FOLDER})
    (word,) = follow(str(caught.value).removesuffix(", or choose another name"), "its run with ")
    assert read(word) == str(tmp_path / FOLDER)


@pytest.mark.parametrize("text", ["plain", FOLDER, "end\\"])
def test_quotes_are_removed_as_hydra_does(text):
    assert unquoted(quoted(text)) == unquoted(text) == text


def test_a_long_line_is_not_broken_within_a_remedy():
    remedy = spell_remedy("output", FOLDER)
    assert wrapped(f"it isn't done; repeat all with {remedy} and it's done", 20) == [
        *("it isn't done;", "repeat all with", remedy, "and it's done")
    ]
