"""Bytes become the text that was saved."""

import numpy as np
import pytest

from distopt.system.files import text
from distopt.system.files.encodings import BLOCKS, SAMPLE

WORDS = {
    "cp1250": ["Łódź", "Kraków", "Gdańsk", "Wrocław", "Częstochowa", "przedłuża", "rezygnuje częściowo"],
    "cp1252": ["Südkorea", "Unabhängiger Staat", "Französische Republik", "Barthélemy", "Südafrika", "Preis in €"],
    "cp1254": ["İstanbul", "Şanlıurfa", "Muğla", "Diyarbakır", "Eskişehir", "Çanakkale", "değişiklik"],
    "cp1257": ["Šiauliai", "Panevėžys", "Klaipėda", "Marijampolė", "Kėdainiai", "Mažeikiai", "žemėlapių"],
    "cp1251": ["Москва", "Новосибирск", "Екатеринбург", "Нижний Новгород"],
    "cp932": ["東京都", "大阪府", "北海道", "ありがとう", "キャンセル"],
    "utf-8": ["Łódź", "東京都", "café"],
}
WORDS |= dict.fromkeys(["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"], WORDS["cp1250"])


def make_table(words, plain_rows=0):
    rng = np.random.default_rng(0)
    rows = [";".join([*map(str, rng.normal(size=8).round(3)), rng.choice(words), "1"]) for _ in range(200)]
    return "a;b;c;d;e;f;g;h;town;label\n" + "1;2;3;4;5;6;7;8;Bern;0\n" * plain_rows + "\n".join(rows)


def read(path, content):
    path.write_bytes(content)
    with text.opened(path) as file:
        return file.read()


@pytest.mark.slow
@pytest.mark.parametrize("plain_rows", [0, 60_000], ids=["early", "late"])
def test_a_table_is_decoded_wherever_its_accents_begin(tmp_path, plain_rows):
    tables = {encoding: make_table(words, plain_rows) for encoding, words in WORDS.items()}
    assert [name for name, table in tables.items() if read(tmp_path / name, table.encode(name)) != table] == []


@pytest.mark.parametrize("shift", range(3))
def test_a_character_may_lie_across_the_end_of_a_block_or_of_the_sample(tmp_path, shift):
    saved = "x" * (SAMPLE - 1 - shift) + "東,é\n" + "東京東京東,\n" * (BLOCKS * SAMPLE // 17)
    assert read(tmp_path / "a", saved.encode()) == saved


@pytest.mark.parametrize("content", [b"", b"a,b\n1,2\n"])
def test_ascii_is_utf8(tmp_path, content):
    (tmp_path / "a").write_bytes(content)
    assert text.encoding(tmp_path / "a") == "utf-8"


@pytest.mark.parametrize("dtype", ["<u2", "<u4", "<f4"])
def test_arrays_of_numbers_are_no_text(tmp_path, dtype):
    (np.random.default_rng(0).zipf(1.2, 50_000) % 50_000).astype(dtype).tofile(tmp_path / "a")
    assert text.encoding(tmp_path / "a") is None
