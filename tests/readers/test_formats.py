"""Texts, tokens, ratings and sparse features as people have them, and the reader that a file alone picks."""

import gzip
import json
import pickle
import tarfile

import numpy as np
import pandas as pd
import pytest

import distopt
from distopt import config, datasets
from distopt.config import compose
from distopt.datasets.dataset import in_memory, leaves
from distopt.errors import DataError
from distopt.readers.detection import suiting
from distopt.readers.tabular import svmlight
from distopt.schema.overrides import Overrides
from distopt.search.tuning.contenders import build_contenders
from distopt.system.files.untrusted import read_mapping
from tests.readers.tables import load

BLOCKS = {"context": 4, "validation_fraction": 0.2}
TEXT = "Die Möwe taucht, und der Alk sieht zu.\nEr wartet, bis sie müde ist, und fliegt.\n" * 9
RATINGS = pd.DataFrame({"user": np.arange(40) // 8, "item": np.arange(40) % 8, "rating": np.arange(40) % 7 / 2 + 1})


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / ".cache"))


def write(name, content):
    with open(name, "wb") as file:
        file.write(content.encode() if isinstance(content, str) else content)
    return name


def samples(data):
    return [leaf[:].tolist() for leaf in leaves(data.train + data.validation)]


@pytest.mark.parametrize(
    "content",
    [
        gzip.compress(TEXT.encode()),
        TEXT.encode("utf-16"),
        TEXT.encode("latin-1"),
        TEXT.replace("\n", "\r\n").encode("utf-8-sig"),
    ],
    ids=["gzip", "utf-16", "latin-1", "windows"],
)
def test_a_text_is_its_utf8(content):
    clean, other = (load("text", file=write(name, each), **BLOCKS) for name, each in (("a", TEXT), ("b", content)))
    assert samples(other) == samples(clean)
    assert load("text", file="b", encoding="raw", **BLOCKS).train[0][:1].tobytes() == content[:5]


def test_a_given_encoding_reads_utf8_with_a_damaged_byte():
    found = load("text", file=write("a", TEXT.encode() + b"\xff" + TEXT.encode()), encoding="utf-8", **BLOCKS)
    assert found.train[0][:3][:, :-1].tobytes() == TEXT.encode()[:12]


@pytest.mark.parametrize("name", ["text", "jsonl", "csv"])
def test_json_lines_are_documents(name):
    pd.DataFrame({"text": TEXT.splitlines()}).to_parquet("clean.parquet")
    write("a", "".join(json.dumps({"id": "x", "text": line, "meta": {}}) + "\n\n" for line in TEXT.splitlines()))
    assert samples(load(name, file="a", **BLOCKS)) == samples(
        load("parquet", file="clean.parquet", text="text", **BLOCKS)
    )


@pytest.mark.parametrize(
    ("vocabulary", "dtype"),
    [
        (27, "uint8"),
        (27, "uint16"),
        (65, "uint32"),
        (50_257, "uint16"),
        (50_257, "int32"),
        (150_000, "uint32"),
        (999, "int64"),
    ],
)
@pytest.mark.parametrize("container", ["bin", "npy", "gz", "shards"])
def test_tokens_of_every_width(vocabulary, dtype, container):
    tokens = (np.random.default_rng(0).zipf(1.2, 4000) % vocabulary).astype(dtype)
    if container == "npy":
        np.save("t.npy", tokens.reshape(40, 100))
    elif container == "shards":
        tokens[:3000].tofile("t.2")
        tokens[3000:].tofile("t.10")
    else:
        write("t.bin", (gzip.compress if container == "gz" else bytes)(tokens.tobytes()))
    found = load("tokens", file="t.*", dtype="auto", **BLOCKS)
    assert np.concatenate([found.train[0][:], found.validation[0][:]])[:, :-1].ravel().tolist() == tokens[:-4].tolist()
    assert not found.warnings


def test_a_width_that_is_given_wins_and_is_doubted():
    np.arange(400, dtype=np.uint32).tofile("t.bin")
    found = load("tokens", file="t.bin", dtype="uint16", **BLOCKS)
    assert found.train[0][:1].tolist() == [[0, 0, 1, 0, 2]]
    assert "look like uint32" in found.warnings[0]


@pytest.mark.parametrize(
    "content",
    [
        RATINGS.assign(time=10**9).to_csv(header=False, index=False).replace(",", "::"),
        RATINGS.to_csv(index=False, sep=";", decimal=",", header=["User-ID", "ISBN", "Book-Rating"]),
        RATINGS[["rating", "item", "user"]].to_csv(index=False, header=["rating", "movieId", "userId"]),
    ],
    ids=["movielens", "semicolons", "other names"],
)
def test_ratings_as_they_are_published(content):
    clean = load("ratings", file=write("clean.csv", RATINGS.to_csv(index=False)))
    assert samples(load("ratings", file=write("ratings.dat", content))) == samples(clean)
    assert suiting("ratings.dat") == ("ratings", "factorisation")


@pytest.mark.slow
def test_one_long_sparse_row_does_not_multiply_the_memory():
    write("t.svm", "1 1:1\n0 2:1\n" * 500 + "1 " + " ".join(f"{i}:2" for i in range(1, 20_000)))
    found = load("svmlight", file="t.svm")
    assert in_memory(found.train + found.validation) < 10_000
    index, value = (np.concatenate([part[0][i][:] for part in (found.train, found.validation)]) for i in (0, 1))
    assert (value.sum(), np.count_nonzero(index < 19_999)) == (1000 + 2 * 19_999, 1000 + 19_999)


@pytest.mark.slow
def test_a_run_on_such_rows_has_the_numbers_of_padded_ones(monkeypatch):
    write("t.svm", "1 1:1\n0 2:1\n" * 30 + "1 " + " ".join(f"{i}:2" for i in range(1, 200)))
    words = "dataset.file=t.svm model=logistic launcher=sim workers=2 epochs=2 evaluate.points=1 dataset.resident=false"
    padded = distopt.run(words).evals["loss"].tolist()
    monkeypatch.setattr(svmlight, "SMALL", 0)
    assert distopt.run(words).evals["loss"].tolist() == padded


@pytest.mark.slow
def test_a_file_alone_picks_its_reader():
    np.savez("arrays.npz", train_x=np.zeros((2, 2)))
    np.arange(300, dtype=np.uint16).tofile("ids")
    RATINGS.rename(columns={"user": "label"}).to_parquet("table")
    files = {
        write("book", TEXT): ("text", "gpt"),
        write("iris.txt", "5.1,3.5,a\n4.9,3.0,b\n" * 5): ("csv", None),
        write("sparse", gzip.compress(b"1 3:1 7:0.5\n-1 2:1\n")): ("svmlight", None),
        write("pages", '{"text": "a"}\n{"text": "b"}\n'): ("jsonl", "gpt"),
        "arrays.npz": ("npz", None),
        "ids": ("tokens", "gpt"),
        "table": ("parquet", None),
    }
    assert {file: suiting(file) for file in files} == files
    chosen = [compose(words) for words in ("dataset.file=book", "dataset.file=book model=hf", "dataset.file=table")]
    assert [(each.dataset.name, each.model.name) for each in chosen] == [
        ("text", "gpt"),
        ("text", "hf"),
        ("parquet", "mlp"),
    ]
    assert (
        build_contenders(Overrides.parse(["dataset.file=sparse", "optimizer=adag"]))[0].config().dataset.name
        == "svmlight"
    )


@pytest.mark.parametrize("name", ["csv", "tokens", "text", "svmlight"])
def test_other_formats_are_never_misread(name):
    write("list", pickle.dumps([*range(500)]))
    with tarfile.open("archive", "w:gz") as archive:
        archive.add(write("t.csv", "a,label\n1,0\n"))
    given = {"tokens": {"dtype": "auto", **BLOCKS}, "text": BLOCKS}.get(name, {})
    for file, told in (("list", "is a pickle"), ("archive", "is a tar archive")):
        with pytest.raises(DataError, match=told):
            load(name, file=file, **given)


@pytest.mark.parametrize("encoding", ["utf-16", "latin-1", "utf-8-sig"])
def test_yaml_in_other_encodings(tmp_path, encoding):
    assert read_mapping(tmp_path / write("s.yml", "# größer\r\nname: möwe\r\n".encode(encoding))) == {"name": "möwe"}


@pytest.mark.parametrize("label", ["-1 ", "+1", "2.5e-1", "1,4", "1, 4", "0 qid:7 # no terms"])
def test_samples_without_features_do_not_hide_svmlight(label):
    assert suiting(write("sparse", f"{label}\n" * 300 + "1 3:1 7:0.5\n" * 5)) == ("svmlight", None)
    assert suiting(write("labels", f"{label}\n" * 300))[0] != "svmlight"


def test_a_stata_file_of_the_binary_format_is_explained():
    RATINGS.to_stata("table.dta", version=114)
    with pytest.raises(DataError, match="Stata; save its table"):
        suiting("table.dta")


def list_warnings(overrides):
    return datasets.load(config.validate(compose(overrides))["dataset"]).warnings


@pytest.mark.slow
@pytest.mark.parametrize(("file", "reader"), [("genes", "text"), ("raw", "tokens"), ("pixels.npy", "tokens")])
def test_a_language_model_as_the_last_resort_warns_until_it_is_confirmed(file, reader):
    write("genes", ">gene\nGATTACA\n" * 200)
    np.arange(3000, dtype=np.uint16).tofile("raw")
    np.save("pixels.npy", np.arange(3200).reshape(50, 8, 8) % 256)
    guessed, confirmed = f"dataset.file={file}", f"dataset.file={file} dataset={reader} model=gpt"
    (warning,) = list_warnings(guessed)
    assert f"for a language model; confirm that with dataset={reader}" in warning
    assert not list_warnings(confirmed)
    assert not list_warnings(f"{guessed} model=gpt")
    assert len({config.fingerprint(config.validate(compose(each))) for each in (guessed, confirmed)}) == 1


def test_tokens_with_a_header_are_no_guess():
    header = np.array([20240520, 1, 3000] + [0] * 253, "<i4")
    write("ids.bin", header.tobytes() + np.arange(3000, dtype="<u2").tobytes())
    assert not list_warnings("dataset.file=ids.bin")
