"""Novels in a database of R: read as R writes it, refused if damaged; the real ones where Debian's package is."""

import gzip
import hashlib
import tarfile
from pathlib import Path
from typing import Any

import pytest

from distopt import datasets
from distopt.datasets.builtin import austen, sources
from distopt.errors import DataError
from tests.datasets.novels import NOVELS, record, written
from tests.readers.tables import load

DEBIAN = Path("/usr/lib/R/site-library/janeaustenr/data")
SETTINGS = {"context": 8, "validation_fraction": 0.25}


def text(found: datasets.Dataset) -> bytes:
    return b"".join(part[0][:][:, :-1].tobytes() for part in (found.train, found.validation))


def test_the_lines_of_all_novels_are_the_text(tmp_path: Path) -> None:
    found = load("austen", root=str(written(tmp_path, [*map(record, NOVELS)])), **SETTINGS)
    expected = "\n".join(line for novel in NOVELS for line in novel).encode()
    assert text(found) == expected[: (len(expected) - 1) // 8 * 8]
    assert found.told[0].startswith(f"austen: {len(expected)} bytes, ")
    assert found.content is not None
    again = written(tmp_path, [*map(record, [*NOVELS[:5], ["Another"] * 9])])
    assert load("austen", root=str(again), **SETTINGS).content != found.content


@pytest.mark.parametrize(
    ("last", "wrong", "told"),
    [
        ({}, {"first": 1}, "cannot be read"),
        ({}, {"first": 10_000}, "Rdata.rdx lists a record beyond Rdata.rdb"),
        ({}, {"first": -9}, "Rdata.rdx lists a record beyond Rdata.rdb"),
        ({"size": 7}, {}, "a record announces 7 bytes and has"),
        ({"kind": 13}, {}, "a record holds no text"),
        ({"length": -1}, {}, "a record holds no text"),
        ({"length": 2**31 - 1}, {}, "a record holds no text"),
        ({"count": -1}, {}, "a record holds no text"),
        ({"count": 2**31 - 1}, {}, "cannot be read"),
    ],
)
def test_databases_that_contradict_themselves(
    tmp_path: Path, last: dict[str, int], wrong: dict[str, int], told: str
) -> None:
    written(tmp_path, [*map(record, NOVELS[:5]), record(NOVELS[5], **last)], **wrong)
    with pytest.raises(DataError, match=told) as error:
        load("austen", root=str(tmp_path), **SETTINGS)
    assert len(str(error.value).splitlines()) == 1


@pytest.mark.slow
def test_other_databases_and_bombs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    written(tmp_path, [*map(record, NOVELS[:2])])
    with pytest.raises(DataError, match=r"Rdata.rdx lists 2 records, expected 6 novels"):
        load("austen", root=str(tmp_path), **SETTINGS)
    (tmp_path / "Rdata.rdx").write_bytes(gzip.compress(bytes(10**8)))
    with pytest.raises(DataError, match=r"Rdata.rdx has .* bytes, expected at most 65,536"):
        load("austen", root=str(tmp_path), **SETTINGS)
    written(tmp_path, [*map(record, [*NOVELS[:5], ["x" * 10**6]])])
    monkeypatch.setitem(austen.MOST, "Rdata.rdb", 10**5)
    with pytest.raises(DataError, match="a part is cut short, or has more than 100,000 bytes"):
        load("austen", root=str(tmp_path), **SETTINGS)


def test_novels_that_are_not_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setitem(sources.SOURCES, "austen", sources.SOURCES["austen"]._replace(system=()))
    monkeypatch.setattr("urllib.request.urlopen", lambda *args, **kwargs: pytest.fail("asked the network"))
    told = r"dataset.name=austen: expected r-janeaustenr-\S+ in .*; .*, or install Debian's r-cran-janeaustenr$"
    with pytest.raises(DataError, match=told):
        load("austen", root=str(tmp_path), **SETTINGS)
    assert datasets.found()["austen"] is None


def test_the_downloaded_archive_has_the_same_text(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    installed = load("austen", root=str(written(tmp_path, [*map(record, NOVELS)])), **SETTINGS)
    (mirror := tmp_path / "mirror").mkdir()
    with tarfile.open(mirror / austen.ARCHIVE, "w:bz2") as archive:
        for name in (austen.RECORDS, austen.INDEX):
            archive.add(tmp_path / name, f"lib/data/{name}")
    files = {austen.ARCHIVE: hashlib.sha256((mirror / austen.ARCHIVE).read_bytes()).hexdigest()}
    monkeypatch.setitem(sources.SOURCES, "austen", sources.Source(files, (f"{mirror.as_uri()}/",)))
    assert load("austen", **SETTINGS).content == installed.content
    with tarfile.open(mirror / austen.ARCHIVE, "w:bz2") as archive:
        archive.add(tmp_path / austen.INDEX, austen.INDEX)
    with pytest.raises(DataError, match=r"it has no Rdata\.rdb"):
        load("austen", root=str(mirror), **SETTINGS)


@pytest.mark.slow
@pytest.mark.skipif(not austen.pick(DEBIAN), reason="Debian's package r-cran-janeaustenr is not installed")
def test_the_novels_as_debian_ships_them() -> None:
    settings: dict[str, Any] = {"context": 64, "validation_fraction": 0.1}
    found = load("austen", root=str(DEBIAN), **settings)
    assert found.told[0].startswith("austen: 4,025,028 bytes")
    assert sum(map(len, austen._novels(DEBIAN))) == 73_422
    assert text(found).startswith(b"EMMA\n\nBy Jane Austen")
