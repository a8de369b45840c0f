"""A corpus in many shards is their concatenation, keeps no file open, and is scanned once."""

import hashlib
import os
from pathlib import Path

import numpy as np
import psutil
import pytest

from distopt import datasets
from distopt.datasets.language.blocks import Blocks
from distopt.datasets.mapped import Chained, Mapped
from distopt.errors import DataError
from distopt.system.files import digest, scans
from tests.readers.token_files import llm_c

TOKENS = np.random.default_rng(0).integers(1, 250, size=200)
SETTINGS = {"name": "tokens", "file": "*.bin", "context": 4, "validation_fraction": 0.25, "dtype": "uint16"}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def chained():
    """Shards of several types, among them empty ones and some that are shorter than a block."""
    shards = []
    for number, part in enumerate(np.split(TOKENS, [0, 31, 32, 32, 35, 120, 200])):
        dtype = ("u1", "<u2", "<u4")[number % 3]
        Path(f"{number}.bin").write_bytes(b"x" * number + part.astype(dtype).tobytes())
        shards.append(Mapped(f"{number}.bin", dtype, number, part.shape))
    return Chained(shards)


@pytest.fixture
def scanned(monkeypatch):
    """Write three shards, and return the names of those that are scanned. Only the cache on disk keeps results."""
    for number in range(3):
        Path(f"{number}.bin").write_bytes(llm_c(TOKENS + number))
    names, read = [], scans._read_chunks
    monkeypatch.setattr(scans, "_read_chunks", lambda scan, shown: names.append(scan.path.name) or read(scan, shown))
    monkeypatch.setattr(scans, "_results", type("Forgetful", (dict,), {"update": lambda *_: None})())
    monkeypatch.setattr(scans, "LARGE", 1)
    monkeypatch.setattr(scans, "CHUNK", 64)
    return names


def test_shards_are_indexed_like_their_concatenation(chained, monkeypatch):
    monkeypatch.setattr("distopt.datasets.mapped.STEP", 7)
    for rows in (*np.s_[:, 31:32, 30:121, 200:, 9:3, ::-3, -5:], np.array([[199, 0], [32, 31]]), np.arange(0)):
        np.testing.assert_array_equal(chained[rows], TOKENS[rows].astype("<u4"), strict=True)
    rows = np.random.default_rng(0).permutation(21).reshape(3, 7)
    np.testing.assert_array_equal(Blocks(chained, 9, 1)[rows], TOKENS[9 * (rows[..., None] + 1) + np.arange(10)])
    with pytest.raises(IndexError):
        chained[np.array([200])]


def test_no_shard_stays_open_and_a_changed_one_is_noticed(chained, tmp_path):
    chained[:]
    Path("1.bin").write_bytes(b"other")
    with pytest.raises(DataError, match=r"1\.bin: has changed"):
        chained[:]
    assert not [file for file in psutil.Process().open_files() if file.path.startswith(str(tmp_path))]
    Path("1.bin").unlink()
    with pytest.raises(DataError, match=r"1\.bin: cannot be read here"):
        chained[:]


def test_only_changed_shards_are_scanned_again(scanned):
    assert datasets.load(SETTINGS).classes == datasets.load(SETTINGS).classes == TOKENS.max() + 3
    assert scanned == ["0.bin", "1.bin", "2.bin"]
    before = os.stat("1.bin")
    while os.stat("1.bin").st_ctime_ns == before.st_ctime_ns:
        Path("1.bin").write_bytes(llm_c([999, *TOKENS[1:]]))
        os.utime("1.bin", ns=(before.st_atime_ns, before.st_mtime_ns))  # as `cp -p` does
    assert datasets.load(SETTINGS).classes == 1000
    assert scanned[3:] == ["1.bin"]


def test_each_type_of_tokens_has_its_own_scan(scanned):
    Path("plain").write_bytes(bytes([1, 2] * 40))
    loaded = [datasets.load({**SETTINGS, "file": "plain", "dtype": dtype}) for dtype in ("uint8", "uint16")]
    assert [data.classes for data in loaded] == [3, 0x0202]


def test_hashes_are_cached_and_survive_a_damaged_or_unwritable_cache(scanned, monkeypatch):
    expected = hashlib.blake2b(Path("0.bin").read_bytes()).hexdigest()
    assert (digest.of_file("0.bin"), digest.of_file("0.bin"), scanned) == (expected, expected, ["0.bin"])
    (entry,) = Path("cache/distopt/scans").iterdir()
    entry.write_text(entry.read_text()[:-1])
    assert digest.of_file("0.bin") == expected
    monkeypatch.setenv("XDG_CACHE_HOME", "1.bin")
    assert digest.of_file("0.bin") == expected


def test_a_long_scan_shows_its_progress(scanned, monkeypatch, capsys):
    monkeypatch.setattr(scans, "QUIET_S", 0)
    digest.of_file("*.bin")
    shown = capsys.readouterr().err.splitlines()[-1]
    assert shown.startswith("hashing *.bin (once): 100%")
    assert "4.27k/4.27k" in shown


def test_shapes_need_no_scan_if_the_vocabulary_is_given(scanned):
    outlined = datasets.load({**SETTINGS, "vocabulary": 300}, shapes_only=True)
    assert (outlined.size, outlined.classes, scanned) == (112, 300, [])
    assert datasets.load(SETTINGS, shapes_only=True).classes == TOKENS.max() + 3


def test_megatrons_index_is_not_read_as_tokens():
    Path("web.bin").write_bytes(TOKENS.astype("<u2").tobytes())
    Path("web.idx").write_bytes(b"MMIDIDX\0\0\1" + bytes(70))
    by_prefix = {**SETTINGS, "file": "web*"}
    data = datasets.load(by_prefix)
    assert (data.validation[0][:].tolist(), data.warnings) == (datasets.load(SETTINGS).validation[0][:].tolist(), ())
    with pytest.raises(DataError, match=r"web\.idx: is Megatron's index of documents; name the \.bin"):
        datasets.load({**SETTINGS, "file": "web.idx"})


@pytest.mark.parametrize(("pattern", "remedy"), [("web*", "web*.bin"), ("web.*", "web.*bin")])
def test_a_pattern_that_matches_other_files_is_refused(pattern, remedy):
    Path("web.bin").write_bytes(TOKENS.astype("<u2").tobytes())
    Path("web.json").write_text("{}")
    with pytest.raises(DataError, match=r"matches web\.json besides shards such as web\.bin") as refusal:
        datasets.load({**SETTINGS, "file": pattern})
    assert str(refusal.value).endswith(f"set 'dataset.file={remedy}'")
    assert datasets.load({**SETTINGS, "file": remedy}).detected["file"]["files"] == 1


@pytest.mark.parametrize("names", [("web.bin", "web.npy"), ("web.aa", "web.ab"), ("web.000", "web.001")])
def test_shards_may_have_several_suffixes(names):
    for name in names:
        save = np.save if name.endswith(".npy") else lambda file, tokens: tokens.tofile(file)
        save(name, TOKENS.astype("<u2"))
    data = datasets.load({**SETTINGS, "file": "web*"})
    assert (data.detected["file"]["files"], data.warnings) == (2, ())
