"""Study files as people write them."""

from pathlib import Path

import pytest

from distopt.errors import ConfigError
from distopt.search.study.file import read
from distopt.search.study.plan import plan

HEAD = "optimizers: [agn]\nsettings: launcher=sim model=booth dataset=none steps=4\n"


def test_names_are_text_and_exponents_are_numbers(tmp_path: Path) -> None:
    names = ["4", "007", "1.10", "1e3", "no", "2026-01-01", "null"]
    workloads = "".join(f"  {name}: workers=2\n" for name in names)
    (tmp_path / "a.yaml").write_text(f"{HEAD}target: 1e-3\nwithin: 1.5e2\noutput: 2026_01\nworkloads:\n{workloads}")
    asked = read(str(tmp_path / "a.yaml"))
    assert ([*asked.workloads], asked.output) == (names, Path("2026_01"))
    assert asked.workloads["4"].to_args()[:2] == ["target=0.001", "within=150.0"]


@pytest.mark.slow
def test_runs_lie_in_the_folder_of_their_workload(tmp_path: Path) -> None:
    name = 'Größe "1", (2)'
    (tmp_path / "a.yaml").write_text(f"{HEAD}target: 1\nworkloads:\n  {name}: \"'cluster.name=a, b'\"\n", "utf-8")
    config = plan(read(str(tmp_path / "a.yaml"), ["output=Q&A"])).workload(name).contenders[0].config()
    assert (config.output, config.cluster.name) == (f"Q&A/{name}", "a, b")


def test_a_name_with_the_short_ending_is_a_file(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"a\.yml: cannot be read \(no such file\)"):
        read(str(tmp_path / "a.yml"))


def test_quoted_numbers_and_an_upper_case_extension(tmp_path: Path) -> None:
    (tmp_path / "a.YAML").write_text(f"{HEAD}trials: '5'\ntarget: \"95%\"\nworkloads:\n  seeds: workers=2\n")
    assert read(str(tmp_path / "a.YAML")).workloads["seeds"].to_args()[:2] == ["trials=5", "target=95%"]


@pytest.mark.parametrize("content", ["", "{}"])
def test_an_empty_file_names_the_missing_keys(tmp_path: Path, content: str) -> None:
    (tmp_path / "a.yaml").write_text(content)
    with pytest.raises(ConfigError, match="optimizers: there are none"):
        read(str(tmp_path / "a.yaml"))


@pytest.mark.parametrize("names", ["[c]", "[a, b]"])
def test_unreported_workloads_exist_and_leave_one_to_report(tmp_path, names):
    (tmp_path / "a.yaml").write_text(f"{HEAD}unreported: {names}\nworkloads: {{a: workers=2, b: workers=3}}\n")
    with pytest.raises(ConfigError, match="must name some, but not all, of the workloads a, b"):
        read(str(tmp_path / "a.yaml"))
