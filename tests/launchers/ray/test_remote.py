"""Typed remote calls: what a handle sends, who serves it, and what mypy rejects."""

import asyncio
import re
import subprocess
import sys
from pathlib import Path

import pytest

from distopt.config import compose, validate
from distopt.launchers import ray as ray_launcher
from distopt.launchers.ray.modes import MODES
from distopt.launchers.ray.modes.allreduce.protocol import CoordinatorApi
from distopt.launchers.ray.modes.gossip.protocol import RegistryApi
from distopt.launchers.ray.modes.regions.protocol import GlobalServerApi, RegionApi
from distopt.launchers.ray.modes.server.protocol import ParameterServerApi
from distopt.launchers.ray.modes.shards.protocol import FollowerApi, LeaderApi
from distopt.launchers.ray.remote import Handle, Service, remote_call, serves
from distopt.training.building import build
from tests.launchers.ray.local import make_controllers

ROOT = Path(ray_launcher.__file__).parents[3]


class ScaleApi(Handle):
    @remote_call
    def scale(self, number, factor=2, offset=0):
        """Return number * factor + offset."""


class Scaler:
    @serves(ScaleApi.scale)
    def multiply(self, number, factor=2, offset=0):
        return number * factor + offset

    def unmarked(self):
        return "secret"


class NegatingScaler(Scaler):
    async def multiply(self, number, factor=2, offset=0):
        return -super().multiply(number, factor, offset)


class LocalLink:
    def __init__(self, part):
        self.service = Service()
        self.service.add_part(part)

    def call(self, request):
        return asyncio.run(self.service.dispatch(request.name, *request.arguments))


def test_keywords_and_defaults_arrive_as_in_a_local_call():
    scaler = ScaleApi(LocalLink(Scaler()))
    assert [scaler.scale(3), scaler.scale(3, 5), scaler.scale(3, offset=1), scaler.scale(offset=1, number=4)] == [
        6,
        15,
        7,
        9,
    ]


def test_an_override_serves_the_call_of_its_base_class():
    assert ScaleApi(LocalLink(NegatingScaler())).scale(3) == -6


def test_only_declared_calls_are_served():
    with pytest.raises(KeyError):
        asyncio.run(LocalLink(Scaler()).service.dispatch("unmarked"))


def list_calls(*apis):
    classes = {base for api in apis for base in api.__mro__}
    return {call.name for base in classes for call in vars(base).values() if isinstance(call, remote_call)}


SERVERS = {  # the calls of each server of a run
    "optimizer=adag": [list_calls(ParameterServerApi)],
    "optimizer=adag launcher.servers=2": [list_calls(ParameterServerApi, api) for api in (LeaderApi, FollowerApi)],
    "optimizer=diloco launcher.exchange=allreduce": [list_calls(CoordinatorApi)],
    "optimizer=halos": [list_calls(GlobalServerApi), *[list_calls(ParameterServerApi, RegionApi)] * 2],
    "optimizer=dpsgd": [list_calls(RegistryApi)],
    "optimizer=adpsgd": [list_calls(ParameterServerApi) | {RegistryApi.fetch_mean_replica.name}],
}


@pytest.mark.slow
def test_the_servers_of_every_mode_serve_exactly_the_declared_calls():
    modes = set()
    for overrides, calls in SERVERS.items():
        experiment = build(validate(compose(f"model=booth dataset=none workers=4 steps=20 {overrides}".split())))
        assert [set(controller._methods) for controller in make_controllers(experiment)] == calls, overrides
        modes.add(experiment.mode)
    assert modes == set(MODES)


def test_only_links_send_calls():
    senders = [file.name for file in (ROOT / "distopt").rglob("*.py") if ".call.remote(" in file.read_text()]
    assert senders == ["link.py"]


@pytest.mark.slow
def test_a_host_starts_without_jax():
    program = "import sys, distopt.launchers.ray.hosts.host; print('jax' in sys.modules or 'numpy' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stdout == "False\n"


PROGRAM = """
from distopt.launchers.ray.remote import Handle, remote_call, serves

class Api(Handle):
    @remote_call
    def add(self, amount: int) -> int:
        raise NotImplementedError

class Good:
    @serves(Api.add)
    async def add(self, amount: int) -> int:
        return amount

class Bad:
    @serves(Api.add)  # wrong
    def takes_text(self, amount: str) -> int:
        return 0

    @serves(Api.add)  # wrong
    def returns_text(self, amount: int) -> str:
        return ""

async def call(api: Api) -> None:
    total: int = api.add(amount=1) + api.add.submit(1).get() + await api.add.call_async(1)
    api.add("1")  # wrong
    api.add()  # wrong
    api.add.submit(count=1)  # wrong
    api.subtract(1)  # wrong
    text: str = api.add(1)  # wrong
"""


@pytest.mark.slow
def test_mypy_rejects_wrong_calls_and_wrong_implementations(tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    options = ["--config-file=", "--follow-imports=skip", "--ignore-missing-imports", f"--cache-dir={tmp_path}"]
    files = [str(tmp_path / "program.py"), "distopt/launchers/ray/remote.py"]
    output = subprocess.run([sys.executable, "-m", "mypy", *options, *files], cwd=ROOT, capture_output=True, text=True)
    rejected = {int(number) for number in re.findall(r"program\.py:(\d+): error", output.stdout)}
    assert rejected == {number for number, line in enumerate(PROGRAM.splitlines(), 1) if line.endswith("# wrong")}
