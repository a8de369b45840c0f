"""A sample has the same features in training, a later file, with `init_from`, a teacher, `predict` and an export."""

import json
import re
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from PIL import Image
from safetensors.numpy import save_file
from sklearn.datasets import load_digits

import distopt
from distopt import datasets
from distopt.config import compose, validate
from distopt.datasets.cells import GAPS
from distopt.datasets.encoding import Source
from distopt.datasets.held_out import stratified
from distopt.readers.samples import image_inputs, inputs
from distopt.readers.transforms.pictures import ImageDecoder
from distopt.trained.export import usage_of
from distopt.trained.metadata import USAGE, describe_export
from distopt.training.plan import loading, preprocessing

NUMBERS = {"12.5": 12.5, " 7 ": 7, "+3": 3, ".5": 0.5, "1e3": 1000, "−4.5": -4.5, "１２": 12, "TRUE": 1, "false": 0}
NUMBERS |= {"$5,150.88": 5150.88, "-$3.25": -3.25, "$-3.5": -3.5, "R$ 9.5": 9.5, "12.5 €": 12.5, "USD 4": 4, "8 kr": 8}
NUMBERS |= {"1,234": 1234, "1 234.5": 1234.5, "1\u00a0234": 1234, "1'234.5": 1234.5, "12,34,567": 1234567}
NUMBERS |= {"12.5%": 0.125, "40 %": 0.4, "(1,200.5)": -1200.5, "15.5-": -15.5}
NUMBERS |= dict.fromkeys([*sorted(GAPS), "N/A", "-999", "-999.0", "absent", "pending"], np.nan)
CATEGORIES = {
    "town": ["Ghent", " ghent", "New  York", "NEW YORK", "Malmo\u0308", "Malmö", "?", ""],
    "code": ["007", "12", "A1", "B2", ""],
    "sold": ["yes", "No", "YES"],
    "flag": ["True", "False", "maybe", "rarely"],
}
GAP_OPTIONS = {"name": "csv", "na_values": ["-999", "absent"]}
DIALECTS = {
    "commas": {},
    "decimal_commas": {"sep": ";", "encoding": "utf-16"},
    "tabs_without_header": {"sep": "\t", "header": False},
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def make_table(decimal="."):
    spellings = [*NUMBERS]
    if decimal == ",":
        spellings = [text if text in GAPS else text.translate(str.maketrans(".,", ",.")) for text in spellings]
    columns = {"Amount ": spellings, "count": [1, 5, -999, 2], **CATEGORIES, "label": ["a", "b", "b"]}
    return pd.DataFrame({name: np.resize(cells, 2 * len(NUMBERS)) for name, cells in columns.items()})


def export(data, path):
    """Write the metadata of a model that was trained on some data."""
    run = SimpleNamespace(config={"model": {"name": "mlp"}}, info={"detected": data.detected}, folder=path)
    saved = SimpleNamespace(run=run, encoding=data.encoding, shape=data.shape, kind=data.kind, sparse=False)
    save_file({}, path, metadata := describe_export(saved))
    return metadata


def run_exported_lines(metadata, x):
    names = {
        "np": np,
        "pd": pd,
        "x": x,
        "p": json.loads(metadata[preprocessing.METADATA]),
        "model": lambda x: x.reshape(len(x), -1)[:, :1],
    }
    exec(metadata[USAGE], names)
    return names["x"]


def assert_same_features(data, metadata, rows, expected):
    np.testing.assert_array_equal(inputs.dense(rows, data.encoding, data.shape), expected)
    np.testing.assert_allclose(run_exported_lines(metadata, rows), expected, rtol=1e-5, atol=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("standardize", [False, True])
@pytest.mark.parametrize("dialect", DIALECTS)
def test_all_four_agree_on_every_spelling(dialect, standardize, tmp_path):
    table = make_table("," if dialect == "decimal_commas" else ".")
    for name, rows in (("all.csv", table), ("some.csv", table[:30])):
        rows.to_csv(tmp_path / name, index=False, **DIALECTS[dialect])
    file = str(tmp_path / "all.csv")
    settings = {**GAP_OPTIONS, "label": -1, "standardize": standardize, "validation_file": file}
    data = datasets.load({**settings, "file": file})
    features = data.train[0]
    assert features.shape == (len(table), 2 + 3 + 4 + 1 + 4)
    if not standardize:
        amounts = np.tile([*NUMBERS.values()], 2)
        np.testing.assert_allclose(features[:, 0], np.nan_to_num(amounts, nan=np.nanmean(amounts)), rtol=1e-6)

    metadata = export(data, tmp_path / "model.safetensors")
    source = Source("init_from=model.safetensors", preprocessing.of_export(tmp_path / "model.safetensors"))
    inherited = datasets.load({**settings, "file": str(tmp_path / "some.csv"), "na_values": None}, source=source)
    np.testing.assert_array_equal(inherited.train[0], features[:30])
    np.testing.assert_array_equal(inherited.validation[0], features)

    printed_call = re.search(r"pd\.read_csv\(.*\)", metadata[USAGE])[0]
    assert_same_features(data, metadata, eval(printed_call), features)
    as_written = table.set_axis([*data.encoding.columns, "label"], axis=1)
    for rows in (as_written, as_written.astype("string"), as_written.astype("category"), as_written.iloc[:, ::-1]):
        assert_same_features(data, metadata, rows, features)


@pytest.mark.slow
def test_a_row_has_the_same_features_alone_and_with_another_decimal_sign(tmp_path):
    """Alone, pandas reads the category 007 as 7, True as a truth value, and an empty text as a float."""
    table = make_table()
    table.to_csv(file := str(tmp_path / "all.csv"), index=False)
    data = datasets.load({**GAP_OPTIONS, "file": file, "validation_file": file})
    metadata = export(data, tmp_path / "model.safetensors")
    assert_same_features(data, metadata, make_table(","), data.train[0])
    for row in range(len(NUMBERS)):
        table[row : row + 1].to_csv(file, index=False)
        assert_same_features(data, metadata, pd.read_csv(file), data.train[0][row : row + 1])


@pytest.mark.parametrize("settings", [{}, {"normalize": True}, {"normalize": [0.3, 0.7], "whiten": 0.1}])
def test_all_four_agree_on_images(settings, tmp_path):
    digits = load_digits()
    data = datasets.load({"name": "digits", **settings})
    metadata = export(data, tmp_path / "model.safetensors")
    source = Source("init_from=model.safetensors", preprocessing.of_export(tmp_path / "model.safetensors"))
    inherited = datasets.load({"name": "digits", "validation_fraction": 0.5, **settings}, source=source)
    for loaded, fraction in ((data, 0.2), (inherited, 0.5)):
        images = digits.images[stratified(digits.target, fraction)[1]]
        assert_same_features(data, metadata, images, loaded.validation[0])


def make_customers(thousands):
    """Return a table whose first six rows prove neither decimal sign, nor columns of text, nor encoding."""
    decimal = {".": ",", ",": "."}[thousands]
    columns = {
        "income": [f"{i + 1}{thousands}{500 + i}" for i in range(20)] + [f"12{decimal}5"] * 40,
        "version": np.resize(["1.10", "1.1", "1.10", "7", "7", "1.1", "2.x", "2.x"], 60),
        "town": np.resize(["Łódź", "Lodz", "Lodz", "Lodz", "Lodz", "Lodz", "Kraków"], 60),
        "label": np.resize(["yes", "no"], 60),
    }
    return pd.DataFrame(columns)


def save_table(table, path, **more):
    Path(path).parent.mkdir(exist_ok=True)
    table.to_csv(path, **{"sep": ";", "index": False, "encoding": "cp1250"} | more)
    return path


def export_source(data):
    metadata = export(data, Path("model.safetensors"))
    return metadata, Source("init_from=model.safetensors", preprocessing.of_export(Path("model.safetensors")))


@pytest.mark.slow
@pytest.mark.parametrize("on_disk", [(), ("file",), ("validation_file",), ("file", "validation_file")], ids=str)
@pytest.mark.parametrize("thousands", ".,")
def test_a_later_file_inherits_what_it_does_not_prove(thousands, on_disk):
    table = make_customers(thousands)
    settings = {"name": "csv", "standardize": False, "validation_file": save_table(table[:6], "few.csv")}
    first = {"file": save_table(table, "all.csv"), "encoding": "cp1250"}
    data = datasets.load(settings | first, on_disk=on_disk)
    expected = data.train[0][:6]
    np.testing.assert_array_equal(expected[:, 0], 1500 + 1001 * np.arange(6))
    np.testing.assert_array_equal(expected[:2, 1:], [[0, 1, 0, 0, 0, 0, 1], [1, 0, 0, 0, 0, 1, 0]])
    np.testing.assert_array_equal(data.validation[0][:], expected)

    metadata, source = export_source(data)
    for file in ("few.csv", save_table(table[:6], "unicode.csv", encoding="utf-8")):
        inherited = datasets.load(settings | {"file": file}, source=source, on_disk=on_disk)
        np.testing.assert_array_equal([inherited.train[0][:], inherited.validation[0][:]], [expected] * 2)

    printed_call = re.search(r"pd\.read_csv\(.*\)", metadata[USAGE])[0]
    for row in range(6):
        rows = eval(printed_call, {"pd": pd, "file": save_table(table[row : row + 1], "one.csv")})
        assert_same_features(data, metadata, rows, expected[row : row + 1])


@pytest.mark.slow
@pytest.mark.parametrize("on_disk", [(), ("file",)], ids=str)
def test_shards_and_records_inherit_from_the_first_file(on_disk):
    table = make_customers(".")
    save_table(table, "shards/0.csv", encoding="utf-8")
    save_table(table[:6], "shards/1.csv", encoding="utf-8")
    table[:6].to_json("few.jsonl", orient="records", lines=True)
    settings = {"name": "csv", "file": "shards", "validation_file": "few.jsonl"}
    data = datasets.load(settings, on_disk=on_disk)
    np.testing.assert_array_equal([data.train[0][60:], data.validation[0][:]], [data.train[0][:6]] * 2)


@pytest.mark.slow
@pytest.mark.parametrize("on_disk", [(), ("file",)], ids=str)
def test_what_a_later_file_proves_or_a_setting_says_holds(on_disk):
    settings = {"name": "csv", "standardize": False, "validation_fraction": 0.5}
    _, source = export_source(datasets.load(settings | {"file": save_table(make_customers("."), "german.csv")}))

    def read_incomes(table, **more):
        files = dict.fromkeys(("file", "validation_file"), save_table(table, "later.csv"))
        return datasets.load(settings | files, source=source, on_disk=on_disk, **more).train[0][:2][:, 0].tolist()

    assert read_incomes(make_customers(",")) == [1500, 2501]
    ambiguous = make_customers(".")[:6]
    assert read_incomes(ambiguous) == read_incomes(ambiguous.assign(unused="0.5")) == [1500, 2501]
    as_decimals = pytest.approx([1.5, 2.501])
    assert read_incomes(ambiguous[["income", "label"]].rename(columns={"income": "unrelated"})) == as_decimals
    settings["decimal"] = "."
    assert read_incomes(ambiguous) == as_decimals


def test_a_table_that_is_not_cleaned_passes_on_its_decimal_sign():
    table = pd.DataFrame({"size": [f"{i},250" if i % 2 else str(i) for i in range(1, 21)], "label": ["a", "b"] * 10})
    file = save_table(table, "all.csv")
    settings = {"name": "csv", "clean": False, "file": file, "validation_file": file}
    metadata, source = export_source(data := datasets.load(settings | {"decimal": ","}))
    np.testing.assert_array_equal(datasets.load(settings, source=source).train[0], data.train[0])
    rows = eval(re.search(r"pd\.read_csv\(.*\)", metadata[USAGE])[0])
    assert_same_features(data, metadata, rows, data.train[0])


@pytest.mark.slow
def test_a_later_file_of_words_has_a_header_only_if_the_first_has():
    table = pd.DataFrame({"colour": ["rare", *["red", "blue"] * 20], "shape": ["oval", *["flat"] * 20, *["tall"] * 20]})
    table = table.assign(edible=np.resize(["yes", "no"], 41))
    for header in (True, False):
        first = save_table(pd.concat([table[1:], table, table]), "all.csv", header=header)
        for rows in (1, 20):
            later = save_table(table[:rows], "few.csv", header=header)
            data = datasets.load({"name": "csv", "label": -1, "file": first, "validation_file": later})
            np.testing.assert_array_equal(data.validation[0], data.train[0][40 : 40 + rows])


@pytest.mark.slow
def test_every_spelling_of_a_category_counts_beside_the_others():
    table = pd.DataFrame({"code": ["7", "A", "B"] * 4, "label": ["a", "b"] * 6})
    later = table[:4].assign(code=["7", "007", "7.0", "A"])
    settings = {"name": "csv", "file": save_table(table, "all.csv"), "validation_file": save_table(later, "few.csv")}
    data = datasets.load(settings)
    expected = np.eye(3)[[0, 0, 0, 1]]
    np.testing.assert_array_equal(data.validation[0], expected)
    assert_same_features(data, export_source(data)[0], later, expected)


def test_categories_that_arrive_as_numbers_warn():
    data = datasets.load({"name": "csv", "file": save_table(make_customers("."), "all.csv", encoding="utf-8")})
    with pytest.warns(UserWarning, match=r"do not tell the categories 1\.1, 1\.10 apart"):
        inputs.dense({"income": 1, "version": 1.1, "town": "Lodz"}, data.encoding, data.shape)


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["init_from", "teacher"])
def test_a_stored_run_passes_on_how_its_table_was_read(setting):
    save_table(make_customers(".")[:20], "all.csv", encoding="utf-8")
    common = "launcher=sim model=logistic workers=1 steps=1 batch_size=4 dataset.file=all.csv dataset.standardize=false"
    run = distopt.run(common, ["dataset.decimal=','"])
    data = loading.loaded(validate(compose(f"{common} {setting}={run.folder}")))
    np.testing.assert_array_equal(data.train[0], loading.loaded(run.config).train[0])
    assert data.train[0][:, 0].min() >= 1500


def write_photos(folder, mode, size=(9, 14)):
    """Write images with all eight EXIF orientations; return their paths, and their upright pixels."""
    rng, paths, upright = np.random.default_rng(0), [], []
    turns = [None, *(Image.Transpose(each) for each in (0, 3, 1, 5, 2, 6, 4))]
    for orientation, turn in enumerate(turns, 1):
        if mode == "I;16":
            image = Image.fromarray(rng.integers(1000, 60000, size).astype(np.uint16))
        else:
            image = Image.fromarray(rng.integers(256, size=(*size, 3)).astype(np.uint8)).convert(mode)
        (exif := Image.Exif())[0x0112] = orientation
        paths.append(Path(folder, "ab"[orientation > 4], f"{orientation}.png"))
        paths[-1].parent.mkdir(parents=True, exist_ok=True)
        (image if turn is None else image.transpose(turn)).save(paths[-1], exif=exif)
        upright.append(np.asarray(image.convert("RGB") if mode == "P" else image))
    return paths, upright


def assert_same_pixels(data, metadata, images, expected):
    pixels = image_inputs.pixels(images, ImageDecoder.restore(data.encoding))
    np.testing.assert_array_equal(inputs.dense(pixels, data.encoding, data.shape), expected)
    np.testing.assert_allclose(run_exported_lines(metadata, images), expected, atol=1e-6)


@pytest.mark.parametrize("mode", ["RGB", "L", "P", "RGBA", "I;16"])
def test_all_paths_agree_on_image_files(mode):
    paths, upright = write_photos("photos", mode)
    settings = {"name": "images", "file": "photos", "validation_file": "photos"}
    data = datasets.load(settings | {"size": [9, 6]})
    expected = data.train[0]
    if mode == "RGB":
        np.testing.assert_allclose(expected, np.stack(upright)[:, :, 4:10] / 255, atol=1e-7)
    metadata, source = export_source(data)
    np.testing.assert_array_equal(datasets.load(settings, source=source).train[0], expected)
    with ExitStack() as stack:
        opened = [stack.enter_context(Image.open(path)) for path in paths]
        for images in (paths, [*map(str, paths)], opened, upright, np.stack(upright)):
            assert_same_pixels(data, metadata, images, expected)


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["L", "I;16"])
def test_later_images_get_the_size_and_the_channels_of_the_first(mode):
    write_photos("first", "RGB", (5, 4))
    metadata, source = export_source(
        data := datasets.load({"name": "images", "file": "first", "validation_file": "first"})
    )
    paths, _ = write_photos("later", mode)
    settings = {"name": "images", "file": "later", "validation_file": "later"}
    assert_same_pixels(data, metadata, paths, datasets.load(settings, source=source).train[0])
    assert datasets.load(settings | {"size": 3}, source=source).shape == (3, 3, 3)


@pytest.mark.slow
def test_a_run_that_stored_no_decoder_predicts_and_exports_with_its_shape():
    paths, _ = write_photos("photos", "RGB")
    run = distopt.run("dataset.file=photos dataset.size=4 model=logistic launcher=sim workers=1 steps=1 batch_size=2")
    expected, lines = run.predict_proba(paths), usage_of(run.export())
    arrays = dict(np.load(run.folder / "preprocessing.npz"))
    del arrays["image_shape"]
    np.savez(run.folder / "preprocessing.npz", **arrays)
    old = distopt.load(run.folder)
    np.testing.assert_array_equal(old.predict_proba(paths), expected)
    assert usage_of(old.export()) == lines
