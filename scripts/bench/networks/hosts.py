"""Four test hosts, their links, and their TCP settings."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from scripts.tools.network import Network

HOSTS = 4
BUFFER_BYTES = 2**24
INITIAL_WINDOW = 1000  # packets, which is more than any message has


class Links(NamedTuple):
    """The link of every host, in each direction."""

    bytes_per_s: float
    latency_s: float

    def describe(self) -> str:
        """Return the links' name in tables."""
        bandwidth = f"{self.bytes_per_s / 1e6:g} MB/s"
        return f"{bandwidth} and {1e3 * self.latency_s:g} ms" if self.latency_s else bandwidth

    def list_overrides(self) -> list[str]:
        """Return the settings of a simulated cluster with these links."""
        settings = self._asdict().items()
        return [f"cluster.network.{way}.{key}={value}" for way in ("up", "down") for key, value in settings]


SLOW = Links(1e6, 0.0)
WIDE_AREA = Links(12.5e6, 0.05)


@contextmanager
def start_hosts(*, tunes_tcp: bool) -> Iterator[Network]:
    """Start the hosts, each with a Ray node of one core. Their links take no time yet."""
    cache = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    with Network(*[1] * HOSTS, XDG_CACHE_HOME=cache) as network:
        network.run_on_all("ip", "link", "set", "eth0", "mtu", "4500" if tunes_tcp else "1500")
        if tunes_tcp:
            _tune_tcp(network)
        yield network


def _tune_tcp(network: Network) -> None:
    """Take away what the simulator does not model: slow start, small buffers and needless retransmissions."""
    options = f"congctl reno initcwnd {INITIAL_WINDOW} initrwnd {INITIAL_WINDOW} rto_min 4s"
    network.run_on_all("ip", "route", "replace", f"{network.ip(0)}/24", "dev", "eth0", *options.split())
    buffers = f"4096 {BUFFER_BYTES} {BUFFER_BYTES}"
    for name, value in {"slow_start_after_idle": 0, "early_retrans": 0, "rmem": buffers, "wmem": buffers}.items():
        network.run_on_all("sh", "-c", f"echo {value} > /proc/sys/net/ipv4/tcp_{name}")  # of that namespace alone
