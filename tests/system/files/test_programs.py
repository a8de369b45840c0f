"""Compiled programs that commands keep for the next one."""

import os
import subprocess
import sys
from compression import zstd
from pathlib import Path

import pytest

from distopt.system.files import programs

COMPILE = """
import sys
from distopt.system.files import programs
programs.keep()
import jax
from jax._src import monitoring
hits = []
monitoring.register_event_listener(lambda name, **_: hits.append(name) if name.endswith('/cache_hits') else None)
jax.config.update('jax_platforms', 'cpu')
assert jax.jit(lambda x: 2 * x + 1)(3) == 7
print(len(hits))
"""


def compiled(home: Path, **variables: str) -> int:
    """Compile in a process of its own; return how many programs it had not to compile."""
    environment = {"XDG_CACHE_HOME": str(home), "PATH": "/usr/bin:/bin", "HOME": str(home), **variables}
    done = subprocess.run([sys.executable, "-c", COMPILE], env=environment, capture_output=True, text=True, check=True)
    assert not done.stderr
    return int(done.stdout)


def kept(home: Path) -> list[Path]:
    return sorted(home.glob("distopt/programs/*/*-cache"))


@pytest.mark.slow
def test_a_program_is_compiled_once_and_again_after_damage(tmp_path: Path) -> None:
    assert compiled(tmp_path) == 0
    assert compiled(tmp_path) > 0
    for program in kept(tmp_path):  # as if its writer had been killed
        program.write_bytes(program.read_bytes()[:50])
    assert compiled(tmp_path) == 0
    assert compiled(tmp_path) > 0


def test_the_oldest_programs_go_when_there_is_no_room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for i in range(8):
        (tmp_path / f"{i}-cache").write_bytes(zstd.compress(bytes([i]) * 1000))
        os.utime(tmp_path / f"{i}-cache", (1000 + i, 1000 + i))
    size = sum(path.stat().st_size for path in tmp_path.iterdir())
    monkeypatch.setattr(programs, "MOST_BYTES", size)
    programs._tidy(tmp_path)
    assert len([*tmp_path.glob("*-cache")]) == 8
    monkeypatch.setattr(programs, "MOST_BYTES", size - 1)
    programs._tidy(tmp_path)
    assert sorted(path.name for path in tmp_path.glob("*-cache")) == [f"{i}-cache" for i in range(5, 8)]


@pytest.mark.slow
@pytest.mark.parametrize("variable", ["JAX_ENABLE_COMPILATION_CACHE", "JAX_COMPILATION_CACHE_DIR"])
def test_the_variables_of_jax_decide(variable: str, tmp_path: Path) -> None:
    value = "false" if variable.startswith("JAX_ENABLE") else str(tmp_path / "elsewhere")
    compiled(tmp_path, **{variable: value})
    assert not kept(tmp_path)


@pytest.mark.slow
def test_nothing_is_kept_where_the_folder_cannot_be_made(tmp_path: Path) -> None:
    (tmp_path / "distopt").write_text("a file")
    assert compiled(tmp_path) == 0
