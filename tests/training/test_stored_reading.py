"""A stored run reads its files as it did, also where today's detection differs."""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import yaml

from distopt.config import compose, validate
from distopt.datasets.encoding import FILE
from distopt.system.files import digest
from distopt.training.plan.loading import loaded

pytestmark = pytest.mark.slow

CLASSES = ["przedłuża", "rezygnuje częściowo"]
GARBLED = [name.encode("cp1250").decode("cp1252") for name in CLASSES]
TABLE = pd.DataFrame(
    {"x": np.arange(40) / 7, "town": ["Łódź", "Kraków", "Gdańsk", "Wrocław"] * 10, "label": CLASSES * 20}
)
USES = ["resume=run", "launcher=replay launcher.trace=run", "init_from=run", "teacher=run"]


@pytest.fixture(autouse=True)
def in_scratch_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def configure(overrides):
    return validate(compose(f"dataset.file=data {overrides}"))


def store(overrides, release="0.11", **settings):
    """Write the files of a run that had `auto`, and has found some settings."""
    config = configure(overrides) | {"release": release}
    data = loaded(config | {"dataset": config["dataset"] | settings})
    Path("run").mkdir()
    Path("run/config.yaml").write_text(yaml.safe_dump(config))
    contents = {f"dataset.{key}": digest.of_file(config["dataset"][key]) for key in data.detected}
    Path("run/run.json").write_text(json.dumps({"detected": data.detected, "contents": contents}))
    np.savez(Path("run", FILE), **data.encoding.arrays)
    np.savez("run/model.npz")
    return data


@pytest.mark.parametrize("use", USES)
@pytest.mark.parametrize("reader", ["csv", "jsonl", "text"])
def test_a_run_keeps_its_encoding(reader, use):
    written = TABLE.to_json(orient="records", lines=True, force_ascii=False) if reader == "jsonl" else TABLE.to_csv()
    Path("data").write_text(written, "cp1250")
    settings = f"dataset={reader}" + " model=gpt" * (reader == "text")
    fresh = loaded(configure(settings))
    assert "cp1250" in fresh.told[0]
    stored = store(settings, encoding="cp1252")

    again = loaded(configure(f"{settings} {use}"))
    assert again.detected == stored.detected
    assert again.warnings == stored.warnings
    np.testing.assert_array_equal(again.train[0][:], stored.train[0][:])
    if reader != "text":
        assert (fresh.encoding.classes.tolist(), again.encoding.classes.tolist()) == (CLASSES, GARBLED)


def test_each_file_keeps_its_own_encoding_and_other_shards_prove_theirs():
    Path("data").mkdir()
    Path("data/1.csv").write_text(TABLE.to_csv(index=False), "cp1250")
    Path("data/2.csv").write_text(TABLE.to_csv(index=False), "utf-16")
    Path("held").write_text(TABLE.to_csv(index=False), "utf-8")
    settings = "dataset=csv dataset.validation_file=held"
    stored = store(settings)
    again = loaded(configure(f"{settings} resume=run"))
    assert (again.size, again.encoding.classes.tolist(), again.detected) == (80, CLASSES, stored.detected)


def test_utf8_with_a_damaged_byte_stays_utf8():
    Path("data").write_bytes(TABLE.to_csv(index=False).encode().replace(b"Krak", b"Kr\xffk", 1))
    store("dataset=csv", encoding="utf-8")
    assert loaded(configure("dataset=csv resume=run")).encoding.classes.tolist() == CLASSES


def test_other_content_and_a_fresh_preprocessing_are_detected_anew():
    Path("data").write_text(TABLE.to_csv(index=False), "cp1250")
    store("dataset=csv", encoding="cp1252")
    assert loaded(configure("dataset=csv init_from=run refit_preprocessing=true")).encoding.classes.tolist() == CLASSES
    Path("data").write_text(TABLE.assign(label=GARBLED * 20).to_csv(index=False), "utf-8")
    assert loaded(configure("dataset=csv init_from=run")).detected["file"]["encoding"] == "utf-8"
