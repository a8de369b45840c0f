"""Folders of images by class."""

import shlex
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import distopt
from distopt import datasets
from distopt.datasets.encoding import Source
from distopt.datasets.inherited import differences
from distopt.datasets.transforms.processor import Processor
from distopt.errors import DataError
from distopt.readers.samples import image_inputs, inputs
from distopt.readers.transforms.pictures import ImageDecoder
from distopt.readers.vision import images
from distopt.system.files import digest
from tests.readers.images import pictured, read
from tests.readers.tables import load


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
    gray = np.arange(6, dtype=np.uint8).reshape(2, 3) * 51
    Image.fromarray(gray[::-1, ::-1]).save(paths[0], exif=exif)
    Image.fromarray(gray.astype(np.uint16) * 257).save(paths[1])
    x, _ = load("images", file="all", validation_file="all").train
    np.testing.assert_allclose(x, [gray[..., None] / 255] * 2, atol=1e-7)


@pytest.mark.slow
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


@pytest.mark.slow
def test_what_cannot_be_read_is_named():
    path = pictured("all")[3]
    with pytest.raises(DataError, match="has no images by class; put"):
        load("images", file="all/red")
    for content in (path.read_bytes()[:-40], b"<html>"):
        path.write_bytes(content)
        with pytest.raises(DataError, match=r"all/blue/3.JPG cannot be read \(.+\); replace or remove it"):
            load("images", file="all")


LEVELS = np.random.default_rng(0).integers(256, size=(10, 6, 6))
LEVELS[:, 0, :2] = 0, 255
SCANS = (1000 + 2 * LEVELS).astype(np.uint16)
SPLITS = {"name": "images", "file": "all"}


def write_images(folder, arrays):
    """Write the first half of some arrays as one class, and the rest as another; return the paths."""
    paths = [Path(folder, "ab"[2 * i // len(arrays)], f"{i}.tif") for i in range(len(arrays))]
    for path, array in zip(paths, arrays, strict=True):
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(array).save(path)
    return paths


@pytest.mark.slow
@pytest.mark.parametrize(
    ("dtype", "black", "step"), [("<u2", 1000, 2), (">u2", 0, 16), ("i4", -900, 400), ("f4", -1, 0.01)]
)
def test_the_training_range_scales_validation_and_new_images(dtype, black, step):
    shifted = (black + step * (LEVELS + 20)).astype(dtype)
    expected = np.minimum(LEVELS + 20, 255)[..., None]
    write_images("all/train", (black + step * LEVELS).astype(dtype))
    paths = write_images("all/val", shifted)
    data = datasets.load(SPLITS)
    np.testing.assert_allclose(data.train[0], LEVELS[..., None] / 255, atol=1e-7)
    np.testing.assert_allclose(data.validation[0], expected / 255, atol=1e-7)
    assert not data.warnings
    for samples in (paths, [*map(read, paths)], shifted, shifted[..., None], shifted.reshape(10, -1).astype(float)):
        pixels = image_inputs.pixels(samples, ImageDecoder.restore(data.encoding))
        np.testing.assert_array_equal(pixels, expected)
    for offset in (-500.0, 500.0):
        with pytest.warns(UserWarning, match="clips these images"):
            image_inputs.pixels(shifted + offset * step, ImageDecoder.restore(data.encoding))


def test_held_out_images_do_not_set_the_range():
    write_images("plain", LEVELS.astype(np.uint8))
    held_out = np.rint(255 * load("images", file="plain").validation[0][0, ..., 0])
    scans = SCANS.copy()
    scans[(held_out == LEVELS).all(axis=(1, 2))] += 50
    write_images("all", scans)
    assert load("images", file="all").encoding.pixel_range.tolist() == [1000, 1510]


@pytest.mark.slow
def test_trained_models_and_stored_runs_keep_their_scaling():
    write_images("first", SCANS)
    for split in ("train", "val"):
        write_images(f"all/{split}", SCANS + 200)
    fitted = datasets.load(SPLITS)
    of_upper_bytes = fitted.encoding._replace(pixel_range=None)  # as 0.4 stored it
    former = datasets.load(SPLITS, source=Source("the run", of_upper_bytes))
    np.testing.assert_allclose(former.train[0][..., 0], (SCANS + 200) // 256 / 255, atol=1e-7)
    assert differences(fitted.encoding, former.encoding) == ["pixel_range"]
    for source, expected in (
        (load("images", file="first"), np.minimum(LEVELS + 100, 255)[..., None] / 255),
        (former, former.train[0]),
    ):
        data = datasets.load(SPLITS, source=Source("init_from=first", source.encoding))
        np.testing.assert_allclose(data.train[0], expected, atol=1e-7)
        assert "refit_preprocessing=true" in data.warnings[0]


LOST = {
    "20% of the images are blank": np.concatenate([LEVELS[:8], 0 * LEVELS[8:]]).astype(np.uint8),
    "100% of the images are nearly blank": (LEVELS // 16).astype(np.uint8),
    "to 65535, which leaves most images nearly blank": np.where(LEVELS == 255, 65535, SCANS).astype(np.uint16),
    "are blank after decoding": 0 * SCANS + 7,
    "5 of 10 images have 8 bits": [*SCANS[:5], *LEVELS[5:].astype(np.uint8)],
}


@pytest.mark.parametrize("message", LOST)
def test_lost_content_warns(message):
    write_images("all", LOST[message])
    (warning,) = datasets.load(SPLITS).warnings
    assert message in warning


@pytest.mark.parametrize(
    ("message", "arrays"),
    [
        ("100% .* without their transparency", (LEVELS[..., None] * [0, 0, 0, 1] + [200, 0, 0, 0]).astype(np.uint8)),
        ("80% .* in 8 bits", [*(257 * LEVELS[:2]).astype(np.uint16), *LEVELS[2:].astype(np.uint16)]),
    ],
)
def test_images_that_decoding_makes_blank_are_refused(message, arrays):
    write_images("all", arrays)
    with pytest.raises(DataError, match=message):
        datasets.load(SPLITS)


def test_pixels_that_are_no_numbers_are_refused():
    write_images("all", np.where(LEVELS, LEVELS, np.nan).astype(np.float32))
    with pytest.raises(DataError, match=r"0\.tif cannot be read .*NaN"):
        datasets.load(SPLITS)


def follow_remedy():
    with pytest.raises(DataError, match=r"for these classes set dataset\.grouped=true") as refusal:
        datasets.load(SPLITS)
    overrides = shlex.split(str(refusal.value).rpartition(" set ")[2])
    return datasets.load(SPLITS | dict(each.removeprefix("dataset.").replace('"', "").split("=") for each in overrides))


@pytest.mark.parametrize("folders", [("to learn", "to check"), ("x/x", "w/w"), ("fit", "test")])
def test_splits_of_any_name_get_a_remedy_that_works(folders):
    pictured(f"all/{folders[0]}", 5)
    pictured(f"all/{folders[1]}", 3)
    assert datasets.load(SPLITS | {"grouped": True}).encoding.classes.tolist() == sorted(
        name.split("/")[0] for name in folders
    )
    data = follow_remedy()
    assert data.encoding.classes.tolist() == ["blue", "red"]
    assert (data.size, len(data.validation[1]), data.warnings) == (10, 6, ())


def test_a_folder_beside_the_training_images_is_offered_for_validation():
    pictured("all/train", 5)
    pictured("all/eval", 3)
    assert datasets.load(SPLITS).warnings[0].endswith("set dataset.validation_file=all/eval")


def test_a_wrapping_folder_and_an_unlabelled_split_are_explained():
    pictured("all/labelled", 5)
    with pytest.raises(DataError, match=r"set dataset\.file=all/labelled$"):
        datasets.load(SPLITS)
    shutil.copytree("all/labelled/red", "all/unlabelled")
    assert follow_remedy().encoding.classes.tolist() == ["blue", "red"]


@pytest.mark.parametrize(
    "folders",
    [["ill/a", "ill/b", "well"], ["ill/train", "ill/test", "well/train", "well/test"]],
    ids=["groups in one class", "splits in each class"],
)
def test_subfolders_that_are_no_classes_are_ordinary(folders):
    for folder in folders:
        Path("all", folder).mkdir(parents=True)
        for i, levels in enumerate(LEVELS):
            Image.fromarray(levels.astype(np.uint8)).save(f"all/{folder}/{i}.png")
    data = datasets.load(SPLITS)
    assert (data.encoding.classes.tolist(), data.warnings) == (["ill", "well"], ())


def test_a_copy_of_the_training_folder_warns():
    pictured("all", 2)
    shutil.copytree("all", "copy")
    assert "copy: is a copy of dataset.file" in load("images", file="all", validation_file="copy").warnings[0]


def test_groups_within_classes_and_a_test_set_are_ordinary():
    for split in ("train", "val", "test"):
        pictured(f"all/{split}/ill", 2)
        write_images(f"all/{split}/well", LEVELS.astype(np.uint8))
    data = datasets.load(SPLITS)
    assert not data.warnings
    assert data.told[-1].endswith("leaves out the images in test")
    Path("all/train/empty").mkdir()
    assert "leaves out empty" in datasets.load(SPLITS).warnings[0]


@pytest.mark.slow
def test_a_run_predicts_with_its_range():
    paths = write_images("all", SCANS)
    run = distopt.run("dataset.file=all model=logistic launcher=sim workers=1 steps=10 evaluate.points=1")
    np.testing.assert_array_equal(run.predict_proba(paths), run.predict_proba(LEVELS.astype(np.uint8)))


def test_a_processor_normalizes_by_channel_in_training_and_in_predictions(monkeypatch):
    monkeypatch.setattr(Processor, "pixels", lambda self, image: np.asarray(image))
    processor = Processor("tiny", None, "{}", (5, 7, 3), mean=(0.4, 0.5, 0.6), std=(0.1, 0.2, 0.3), labels=())
    pixels = np.stack([*map(read, pictured("all", 2, (5, 7)))])
    data = datasets.load({"name": "images", "file": "all", "validation_file": "all"}, processor)
    for features in (data.train[0], inputs.dense(pixels, data.encoding, data.shape)):
        np.testing.assert_allclose(features, (pixels / 255 - processor.mean) / processor.std, atol=1e-5)
