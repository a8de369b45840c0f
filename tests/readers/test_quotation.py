"""No row is lost to a quotation mark, and no properly quoted table is refused."""

import csv
import gzip
import io
from pathlib import Path

import pandas as pd
import pytest
from hypothesis import given
from hypothesis import strategies as st

from distopt.readers.tabular.delimited import list_pandas_arguments
from distopt.readers.tabular.frames import read_file

ROWS = 1200  # more than the dialect is detected from


@pytest.fixture(autouse=True)
def in_scratch_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(content, name="table"):
    Path(name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return read_file(Path(name), ["label"])


def join(rows, sep):
    return "".join(sep.join(map(str, row)) + "\n" for row in rows)


def make_rows():
    return [[f"Sentence number {i}.", f"Answer {i}", i % 7 / 4, "ab"[i % 2]] for i in range(ROWS)]


@pytest.mark.parametrize(
    "cells",
    [
        {(7, 0): '"It was late,', (30, 0): 'she said."'},
        {(0, 0): '"It never ends'},
        {(1100, 0): '"Late in the file', (1101, 0): 'and short"'},
        {(5, 0): '"One cell', (5, 1): 'and the next"'},
        {(5, 0): '"Hello," she said.', (6, 1): '"Yes"'},
    ],
    ids=["rows", "open", "late", "cells", "speech"],
)
@pytest.mark.parametrize("title", ["", "A corpus\n\n"])
def test_tab_separated_text_without_quoting_is_read_as_it_is(cells, title):
    rows = make_rows()
    for (row, column), cell in cells.items():
        rows[row][column] = cell
    frame = read(title + join([["one", "two", "score", "label"], *rows], "\t") + "\n")
    assert frame.table.to_numpy().tolist() == rows
    assert "no quoting" in frame._replace(detected=frame.detected | {"files": 1}).described()
    assert pd.read_csv("table", **list_pandas_arguments(frame.detected)).to_numpy().tolist() == rows


def test_a_tab_in_each_quoted_cell_is_no_separator():
    assert read("text,label\n" + '"a\tb",1\n"c\td",0\n' * 20).table["text"].tolist() == ["a\tb", "c\td"] * 20


def test_a_quoted_header_proves_quoting():
    frame = read('"text"\t"label"\n' + '"say \\"no\\""\t"a"\n"yes"\t"b"\n' * 20)
    assert frame.table["label"].tolist() == ["a", "b"] * 20


@pytest.mark.parametrize("sep", [",", ";", "|", "::", " "])
@pytest.mark.parametrize(
    ("cells", "told"),
    [
        ({50: '"south', 450: 'south"'}, "line 52: a quotation mark encloses the rows up to line 452"),
        ({1150: '"south', 1151: 'north"'}, "line 1152: a quotation mark encloses the rows up to line 1153"),
        ({3: '"', 4: '"'}, "line 5: a quotation mark encloses the rows up to line 6"),
        ({3: '"south', 4: '"north"'}, "line 5: a quotation mark encloses the rows up to line 6"),
        ({0: '"south'}, "line 2: a quotation mark is never closed"),
        ({ROWS - 1: '"south'}, f"line {ROWS + 1}: a quotation mark is never closed"),
    ],
    ids=["many", "neighbours", "ditto", "quoted", "first", "last"],
)
def test_a_stray_mark_is_refused_with_its_line(sep, cells, told):
    rows = [[cells.get(i, ["south", "north"][i % 2]), i % 5] for i in range(ROWS)]
    with pytest.raises(ValueError, match=told):
        read(join([["place", "label"], *rows], sep))


def test_a_stray_mark_is_found_among_texts_with_line_breaks_and_in_a_packed_file():
    rows = [[i, '"Two\nlines"' if i < 100 else "one line", i % 2] for i in range(300)]
    rows[200][1], rows[250][1] = '"open', 'closed"'
    with pytest.raises(ValueError, match="line 303: a quotation mark encloses the rows up to line 353"):
        read(gzip.compress(f"A title\n{join([['id', 'text', 'label'], *rows], ',')}".encode("utf-16")))


def test_a_stray_mark_is_refused_in_tab_separated_text_with_short_rows():
    rows = make_rows()
    rows[7][0], rows[30][0], rows[40] = '"It was late,', 'she said."', ["short"]
    with pytest.raises(ValueError, match="line 9: a quotation mark encloses the rows up to line 32"):
        read(join([["one", "two", "score", "label"], *rows], "\t"))


@pytest.mark.parametrize(
    "texts",
    [
        ["Hello, world\nand more"],
        ["Dear Bob,\nthanks"],
        ["Roses are red,\n" * 20 + "the end"],
        ["I paid 1,000\nfor it", "Two\nlines", "And\nthree\nlines"],
        ['A 5" nail', 'He said "no"\n"Why?"\n'],
    ],
    ids=["prose", "letter", "poem", "chance", "marks"],
)
@pytest.mark.parametrize("sep", [",", "\t"])
def test_texts_with_line_breaks_are_no_rows(texts, sep):
    table = pd.DataFrame({"text": [*texts, *(f"Text {i}" for i in range(50))]}).assign(label=lambda it: it.index % 2)
    pd.testing.assert_frame_equal(read(table.to_csv(index=False, sep=sep)).table, table)


@pytest.mark.slow
@given(
    texts=st.lists(st.text('ab ,\t"\n', max_size=8), min_size=1, max_size=5),
    sep=st.sampled_from(",\t"),
    quoting=st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
)
def test_what_a_program_has_quoted_is_read_whole(texts, sep, quoting):
    rows = [[i, f"x{text}x", i % 2] for i, text in enumerate(["plain"] * 30 + texts)]
    csv.writer(file := io.StringIO(), delimiter=sep, quoting=quoting).writerows([["id", "text", "label"], *rows])
    assert read(file.getvalue(), f"{hash(file.getvalue())}.csv").table.to_numpy().tolist() == rows


def test_a_comma_before_a_space_is_prose_in_a_table_of_texts():
    table = pd.DataFrame({"text": ["Hello, world\nand more", *(f"Text {i}" for i in range(50))], "label": "good"})
    pd.testing.assert_frame_equal(read(table.to_csv(index=False)).table, table)


def test_the_lines_of_a_single_column_of_documents_are_no_rows():
    table = pd.DataFrame({"label": ["One line", "Many\n" * 20 + "lines"] * 20})
    pd.testing.assert_frame_equal(read(table.to_csv(index=False)).table, table)


def test_a_stray_mark_is_found_where_the_next_quoted_text_closes_it():
    rows = [[i, '"Two\nlines"', i % 2] for i in range(50)]
    rows[20][1] = '"open'
    with pytest.raises(ValueError, match="line 42: a quotation mark encloses the rows up to line 43"):
        read(join([["id", "text", "label"], *rows], ","))
