"""A printed remedy passes a real shell and Hydra, and gives its setting the value that was meant."""

import shlex
from pathlib import Path

import pytest
from hydra.core.override_parser.overrides_parser import OverridesParser
from hypothesis import given
from hypothesis import strategies as st
from omegaconf import OmegaConf

from distopt.config import compose
from distopt.schema.spelling import spell_override, spell_remedy
from distopt.system.terminal import printable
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


def test_awkward_names_reach_the_configuration():
    names = [name for name in AWKWARD if name]
    remedies = [spell_remedy("dataset.categorical", names), spell_remedy("dataset.file", Path("Bob's, ${1}.csv"))]
    dataset = compose(["dataset=csv", *paste(" ".join(remedies))]).dataset
    assert list(dataset.categorical) == names
    assert dataset.file == "Bob's, ${1}.csv"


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
