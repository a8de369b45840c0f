"""The files for clusters in docs/examples/cluster fit the package, its versions and each other."""

import re
import shlex
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest
import yaml

from distopt.config import compose, validate

ROOT = Path(__file__).parent.parent
FILES = ROOT / "docs" / "examples" / "cluster"
RAY = re.search(r"^ray==(\S+)", (ROOT / "constraints.txt").read_text(), re.MULTILINE)
#: fields of KubeRay 1.6 that may be there, and those that must
FIELDS = {
    "job": ({"entrypoint", "rayClusterSpec"}, {"shutdownAfterJobFinishes", "ttlSecondsAfterFinished", "backoffLimit"}),
    "cluster": ({"headGroupSpec", "rayVersion"}, {"workerGroupSpecs", "authOptions"}),
    "head": ({"template"}, {"rayStartParams"}),
    "worker": ({"groupName", "minReplicas", "maxReplicas", "template"}, {"replicas", "rayStartParams"}),
}


def instructions() -> list[tuple[str, list[str]]]:
    """The lines of the Dockerfile, continued ones joined, as instruction and words."""
    text = re.sub(r"^#.*\n", "", (FILES / "Dockerfile").read_text(), flags=re.MULTILINE).replace("\\\n", " ")
    return [(line.split()[0], shlex.split(line)[1:]) for line in text.splitlines() if line]


@pytest.mark.slow
def test_the_image_has_all_that_the_package_is_made_of(tmp_path: Path) -> None:
    for instruction, words in instructions():
        if instruction == "COPY":
            *sources, target = words
            for source in sources:
                place = tmp_path / (source if target == "./" else target)
                copy: Any = shutil.copytree if (ROOT / source).is_dir() else shutil.copy
                copy(ROOT / source, place, **({"symlinks": True} if (ROOT / source).is_dir() else {}))
    command = [sys.executable, "-m", "pip", "wheel", "--no-deps", "--no-build-isolation", "--no-index", "-q", "."]
    built = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    (wheel,) = tmp_path.glob("*.whl")
    assert {"distopt/cli.py", "distopt/conf/config.yaml"} <= set(zipfile.ZipFile(wheel).namelist())


def test_the_image_has_the_versions_that_the_tests_ran_with() -> None:
    runs = [words for instruction, words in instructions() if instruction == "RUN"]
    (install,) = [words for words in runs if words[:2] == ["pip", "install"]]
    assert install[install.index("--constraint") + 1] == "constraints.txt"
    (base,) = [words[0] for instruction, words in instructions() if instruction == "FROM"]
    python = re.fullmatch(r"python:(3\.\d+)\.\d+-slim-\w+", base)
    assert python
    assert f"Programming Language :: Python :: {python[1]}" in (ROOT / "pyproject.toml").read_text()


@pytest.mark.slow
@pytest.mark.parametrize(("file", "resource"), [("rayjob.yaml", "cpu"), ("rayjob-gpu.yaml", "nvidia.com/gpu")])
def test_the_job_has_the_fields_of_kuberay_and_runs_a_valid_command(file: str, resource: str) -> None:
    job = yaml.safe_load((FILES / file).read_text())
    spec = job["spec"]
    cluster = spec["rayClusterSpec"]
    parts = {"job": [spec], "cluster": [cluster], "head": [cluster["headGroupSpec"]]}
    for name, found in (parts | {"worker": cluster["workerGroupSpecs"]}).items():
        needed, allowed = FIELDS[name]
        assert all(needed <= set(part) <= needed | allowed for part in found), name
    assert (job["apiVersion"], job["kind"]) == ("ray.io/v1", "RayJob")
    assert RAY
    assert cluster["rayVersion"] == RAY[1]
    program, command, *overrides = shlex.split(spec["entrypoint"])
    assert (program, command) == ("distopt", "run")
    config = validate(compose(overrides))
    (workers,) = cluster["workerGroupSpecs"]
    (container,) = workers["template"]["spec"]["containers"]
    assert config["workers"] <= workers["replicas"] * int(container["resources"]["limits"][resource])


@pytest.mark.parametrize("group", ["headGroupSpec", "workerGroupSpecs"])
def test_what_is_mounted_is_there(group: str) -> None:
    found = yaml.safe_load((FILES / "rayjob.yaml").read_text())["spec"]["rayClusterSpec"][group]
    pod = (found if isinstance(found, dict) else found[0])["template"]["spec"]
    mounted = {mount["name"] for container in pod["containers"] for mount in container["volumeMounts"]}
    assert mounted == {volume["name"] for volume in pod["volumes"]}


def test_the_image_keeps_ray_from_contacting_outside_services():
    last = dict(instructions())
    assert last["ENV"] == ["RAY_USAGE_STATS_ENABLED=0", "RAY_USAGE_STATS_REPORT_URL="]
    assert (last["WORKDIR"], last["RUN"]) == (["/home/ray"], ["echo", "{}", ">", "ray_bootstrap_config.yaml"])
