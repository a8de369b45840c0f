"""Configurations: whatever a key is set to, it is a valid configuration or refused by name."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st
from omegaconf import OmegaConf

from distopt.config import combine, compose, fingerprint, validate
from distopt.settings import flat
from tests.fuzz.damage import damaged, read_or_refuse

pytestmark = pytest.mark.slow

PLAIN: dict[str, Any] = validate(compose(["launcher=sim"]))
KEYS = sorted({*flat(PLAIN), *PLAIN, "cluster.step", "cluster.network.up"})
SCALARS = (
    st.none()
    | st.booleans()
    | st.integers(-(10**20), 10**20)
    | st.floats()
    | st.text(max_size=8)
    | st.sampled_from(["${workers}", "${nope}", "${seed", "???", "..", "\0", "agn", "gamma"])
)
VALUES = st.recursive(
    SCALARS, lambda v: st.lists(v, max_size=3) | st.dictionaries(st.text(max_size=4), v, max_size=3), max_leaves=5
)
WORDS = st.text(alphabet="abwk=.,[]{}()'\"\\$:@~+/|é\n 01-", max_size=20)
FILE = yaml.safe_dump({"name": "agn", "window": 5, "more": [1, {"a": None}]}).encode()


def join_texts(value: Any) -> str:
    """Return all keys and texts of a drawn value."""
    if isinstance(value, dict):
        return join_texts([*value.keys(), *value.values()])
    if isinstance(value, list):
        return "".join(map(join_texts, value))
    return str(value)


@example(key="fragments", value={"": None})
@example(key="quorum", value={"sise": 2})
@example(key="diagnostics", value=[[]])
@example(key="adapter", value={"": None, "0": None, "\r": None})
@example(key="batch_size", value="a\nb\rc\x85d")
@example(key="cluster", value={"a\nb\nc\nd": None})
@example(key="cluster", value={"a": {"a": 1, "b": 1}, "b": {"a": 1, "b": 1}})
@given(key=st.sampled_from(KEYS), value=VALUES)
def test_any_value_of_any_key(key: str, value: Any) -> None:
    config = OmegaConf.create(PLAIN)
    try:
        OmegaConf.update(config, key, value)
    except Exception:  # not ours: OmegaConf refuses to hold it
        return
    valid = read_or_refuse(lambda: validate(config), given=join_texts(value))
    if valid is not None:
        assert fingerprint(valid) == fingerprint(yaml.safe_load(yaml.safe_dump(valid)))  # stored, with sorted keys


@example(word="a\nb\nw\nk=1")
@example(word="name=${a}")
@example(word="output=${a}")
@given(word=st.builds("{}={}".format, st.sampled_from(KEYS), WORDS) | WORDS)
def test_any_word_on_the_command_line(word: str) -> None:
    runs = read_or_refuse(lambda: combine([word]), given=word)
    assert runs is None or len(runs) >= 1


@given(content=damaged(FILE) | st.binary(max_size=60))
def test_any_file_in_a_folder_of_ones_own(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "optimizer").mkdir(exist_ok=True)
    (tmp_path / "optimizer" / "mine.yaml").write_bytes(content)
    read_or_refuse(lambda: validate(compose(["optimizer=mine"], str(tmp_path))))
