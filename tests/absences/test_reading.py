"""The file of `cluster.failures.trace`."""

from math import inf

import pandas as pd
import pytest

from distopt.config import compose, fingerprint, validate
from distopt.datasets.absences import read_absences
from distopt.errors import ConfigError
from tests.absences.tools import ROUNDS, SECONDS, write_trace


def read(tmp_path, text):
    (path := tmp_path / "absences.csv").write_bytes(text.encode())
    return read_absences(str(path))


@pytest.mark.parametrize(
    "text",
    [
        f"{SECONDS}\n2,4,\n0,1.5,2.5\n",
        f"\ufeff{SECONDS}\r\n2,4,inf\r\n\r\n0,1.5,2.5\r\n,,\r\n",
        "Spot instances\n\nEnd_s;Worker;start_s;zone\n;2;4;a\n2,5;0;1,5;b\n",
        f"{SECONDS}\n0,2,2.5\n2,4,\n0,1.5,2.25\n2,5,6\n0,1.75,1.8\n",
    ],
)
def test_spellings_and_overlapping_rows_give_the_same_absences(tmp_path, text):
    absences = read(tmp_path, text)
    assert [*zip(absences.workers, absences.starts, absences.ends, strict=True)] == [(0, 1.5, 2.5), (2, 4, inf)]
    questions = (0, 0), (0, 2), (0, 2.5), (1, 0), (2, 9)
    answers = [(1.5, 2.5), (1.5, 2.5), (inf, inf), (inf, inf), (4, inf)]
    assert [absences.find_next(*question) for question in questions] == answers


def test_a_parquet_file_and_a_table_without_rows_are_read(tmp_path):
    pd.DataFrame({"worker": [1], "start_round": [2], "end_round": [5]}).to_parquet(path := tmp_path / "a.parquet")
    assert (read_absences(str(path)).in_rounds, read_absences(str(path)).find_next(1, 0)) == (True, (2, 5))
    assert read_absences(str(path)).check_workers(1)[0].startswith(f"cluster.failures.trace={path}: row 1: ")
    empty = read(tmp_path, SECONDS + "\n")
    assert (empty.find_next(0, 0), empty.check_workers(1), empty.count_most_absent()) == ((inf, inf), [], 0)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"{SECONDS}\n0,1,2\n\n,,\n1,3,2.5\n", "line 5: end_s=2.5 is before its start_s"),
        (f"# spot\n{SECONDS}\n0,1,2\n1,1,2\nnode7,1,2\n", "line 5: worker=node7 must be a whole number"),
        (f"{SECONDS}\n-1,1,2\n", "line 2: worker=-1 must be"),
        (f"{SECONDS}\n0,1,2\n0,,2\n", "line 3: start_s= must be a number"),
        (f"{SECONDS}\n0,1,2\n0,1,3\n0,1,soon\n", "line 4: end_s=soon must be a number"),
        (f"{ROUNDS}\n0,1.5,2\n", "line 2: start_round=1.5 must be a whole number"),
        ("worker,from,to\n0,1,2\n", "needs either the columns .* it has worker, from, to"),
        ("", "holds no rows"),
    ],
)
def test_a_wrong_row_is_named_with_its_line(tmp_path, text, message):
    with pytest.raises(ConfigError, match=f"cluster.failures.trace=.*{message}"):
        read(tmp_path, text)


def test_the_first_unknown_worker_is_named_with_its_line(tmp_path):
    absences = read(tmp_path, f"{SECONDS}\n3,0,1\n\n4,1,2\n9,0,1\n")
    assert absences.check_workers(10) == []
    assert "line 5: there is no worker 9" in absences.check_workers(9)[0]
    assert "line 4: there is no worker 4; number them from 0 to 3" in absences.check_workers(4)[0]


def test_a_changed_file_is_read_again(tmp_path):
    assert read(tmp_path, f"{SECONDS}\n0,1,2\n").find_next(0, 0) == (1, 2)
    assert read(tmp_path, f"{SECONDS}\n0,1,25\n").find_next(0, 0) == (1, 25)


def test_a_trace_counts_by_content(tmp_path):
    def configure(*overrides):
        return validate(compose(["launcher=sim", *overrides]))

    one, copy, other = (fingerprint(configure(write_trace(tmp_path, rows))) for rows in ("0,1,2", "0,1,2", "0,1,3"))
    assert one == copy != other
    assert fingerprint(configure()) != fingerprint(configure("launcher.on_worker_loss=continue"))
