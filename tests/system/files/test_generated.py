"""A generated file replaces only what distopt wrote."""

import shutil

import pytest

from distopt.system.files.generated import LOG, GeneratedFile

TABLE = GeneratedFile("table.csv", "optimizer,final\n")
FIRST, SECOND = b"optimizer,final\nagn,1\n", b"optimizer,final\nagn,2\n"


def read_tables(folder):
    return {path.name: path.read_bytes() for path in folder.glob("*.csv")}


def test_its_own_file_is_replaced_silently_also_in_a_copied_folder(tmp_path, capsys):
    TABLE.write(tmp_path / "first", b"without the signature")
    copy = shutil.copytree(tmp_path / "first", tmp_path / "copy")
    assert TABLE.write(copy, SECOND) == TABLE.find(copy)
    assert read_tables(copy) == {"table.csv": SECOND}
    assert capsys.readouterr().err == ""


def test_the_file_of_an_earlier_release_is_replaced(tmp_path):
    (tmp_path / "table.csv").write_bytes(FIRST)
    GeneratedFile("page.html", "<").write(tmp_path, b"<p>")
    assert TABLE.find(tmp_path) == tmp_path / "table.csv"
    TABLE.write(tmp_path, SECOND)
    assert read_tables(tmp_path) == {"table.csv": SECOND}


@pytest.mark.parametrize("content", [b"paper,accuracy\n", b"", b"\xff\xfe\0", b"my notes\n" + FIRST])
def test_the_users_file_stays_and_one_other_name_is_used(tmp_path, capsys, content):
    (tmp_path / "table.csv").write_bytes(content)
    TABLE.write(tmp_path, FIRST)
    assert TABLE.write(tmp_path, SECOND) == TABLE.find(tmp_path)
    assert read_tables(tmp_path) == {"table.csv": content, "table.distopt.csv": SECOND}
    assert "wrote table.distopt.csv" in capsys.readouterr().err


def test_every_edited_file_stays(tmp_path):
    edited = FIRST + b"from a paper,3\n"
    TABLE.write(tmp_path, FIRST).write_bytes(edited)
    TABLE.write(tmp_path, FIRST).write_bytes(edited)
    assert TABLE.write(tmp_path, SECOND) == TABLE.find(tmp_path)
    assert read_tables(tmp_path) == {"table.csv": edited, "table.distopt.csv": edited, "table.distopt-2.csv": SECOND}


def test_a_file_that_the_user_renames_to_its_usual_name_is_still_ours(tmp_path):
    (tmp_path / "table.csv").write_text("notes")
    TABLE.write(tmp_path, b"without the signature").replace(tmp_path / "table.csv")
    assert TABLE.find(tmp_path) == TABLE.write(tmp_path, SECOND) == tmp_path / "table.csv"


def test_folders_stay_and_no_link_is_followed(tmp_path):
    (tmp_path / "paper").write_bytes(FIRST)
    (tmp_path / "table.csv").symlink_to("paper")
    (tmp_path / LOG).symlink_to("paper")
    (tmp_path / "table.distopt.csv").mkdir()
    assert TABLE.write(tmp_path, SECOND).name == "table.distopt-2.csv"
    assert (tmp_path / "paper").read_bytes() == FIRST
