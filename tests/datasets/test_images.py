"""Folders of images by class."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import distopt
from distopt.datasets import images
from distopt.errors import DataError
from distopt.files import digest
from tests.datasets.test_own import load


def pictured(folder, count=10, size=None):
    """Write noisy images, blue ones and red ones, by default of different sizes; return their paths."""
    rng, paths = np.random.default_rng(count), []
    for name, colour in (("blue", (0, 0, 150)), ("red", (150, 0, 0))):
        Path(folder, name).mkdir(parents=True)
        for i in range(count):
            pixels = rng.integers(100, size=(*(size or (12, 12 + i)), 3)) + colour
            paths.append(Path(folder, name, f"{i}.{('png', 'JPG')[i % 2]}"))
            Image.fromarray(pixels.astype(np.uint8)).save(paths[-1])
    return paths


def read(path):
    with Image.open(path) as image:
        return image.copy()


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.mark.parametrize("room", [0, images.IN_MEMORY])
def test_pixels_classes_and_splits_are_those_of_the_folders(monkeypatch, room):
    monkeypatch.setattr(images, "IN_MEMORY", room)
    splits = pictured("all/train", 4, (5, 7)), pictured("all/val", 2, (5, 7))
    Path("all/train/red/._0.png").write_bytes(b"from a Mac")
    Path("all/train/red/9.heic").touch()
    data = load("images", file="all")
    for (x, y), paths in zip((data.train, data.validation), splits, strict=True):
        np.testing.assert_allclose(x[:], np.stack([*map(read, paths)]) / 255, atol=1e-7)
        assert data.encoding.classes[y].tolist() == [path.parent.name for path in paths]
        assert isinstance(x, np.ndarray) == bool(room)
    assert "leaves out red/9.heic, as" in data.warnings[0]
    assert load("images", file="all/train", validation_file="all/val", size=[4, 2]).shape == (4, 2, 3)


def test_images_are_upright_and_deep_ones_are_scaled():
    paths = pictured("all", 1, (2, 3))
    (exif := Image.Exif())[0x0112] = 3  # upside down
    gray = np.arange(6, dtype=np.uint8).reshape(2, 3) * 50
    Image.fromarray(gray[::-1, ::-1]).save(paths[0], exif=exif)
    Image.fromarray(gray.astype(np.uint16) * 257).save(paths[1])
    x, _ = load("images", file="all", validation_file="all").train
    np.testing.assert_allclose(x, [gray[..., None] / 255] * 2, atol=1e-7)


def test_a_folder_is_recognized_learnt_and_predicted():
    paths = pictured("all")
    run = distopt.run("dataset.file=all model=logistic launcher=sim workers=1 steps=40 evaluate.points=1")
    for samples in (paths, [np.asarray(read(path)) for path in paths]):
        assert run.predict(samples).tolist() == [path.parent.name for path in paths]
    assert run.predict(read(paths[-1])).tolist() == ["red"]


def test_images_and_their_classes_identify_a_folder():
    paths = pictured("all", 2)
    assert digest.of_file(shutil.copytree("all", "copy")) == digest.of_file("all")
    paths[0].rename("all/red/new.png")
    assert digest.of_file("copy") != digest.of_file("all")


def test_what_cannot_be_read_is_named():
    path = pictured("all")[3]
    with pytest.raises(DataError, match="has no images by class; put"):
        load("images", file="all/red")
    for content in (path.read_bytes()[:-40], b"<html>"):
        path.write_bytes(content)
        with pytest.raises(DataError, match=r"all/blue/3.JPG cannot be read \(.+\); replace or remove it"):
            load("images", file="all")
