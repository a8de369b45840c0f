"""A network switch in user space: joins network namespaces by TUN devices, with a rate for each port and a delay.

`python switch.py NAMESPACE=IP...` prints `ready`, then reads commands from standard input, one a line: `rate IP X`
(bytes per second each way; 0: no limit), `delay S` (seconds from port to port), `cut IP` and `heal IP`; `count`
prints the bytes that the ports have sent. It ends with its input.
A packet takes its time on its sender's line, and then on its receiver's. The next one follows when it is due, and not
when this process gets to it: else lines would be slower the more there is to do.
"""

import ctypes
import fcntl
import heapq
import itertools
import os
import select
import socket
import struct
import subprocess
import sys
import time
from collections import deque
from contextlib import suppress

CLONE_NEWNET = 0x40000000
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
READS = 16  # packets of one port in a row


def enter(path: str) -> None:
    """Move this process into a network namespace."""
    handle = os.open(path, os.O_RDONLY)
    if ctypes.CDLL(None, use_errno=True).setns(handle, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), f"no access to {path}")
    os.close(handle)


def port(namespace: str, ip: str, home: str) -> int:
    """Make the device `eth0` of a namespace, its only way out; return the file its packets are read from."""
    enter(f"/run/netns/{namespace}")
    handle = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(handle, TUNSETIFF, struct.pack("16sH14x", b"eth0", IFF_TUN_NO_PI))
    up = ("link set lo up", f"addr add {ip}/24 dev eth0", "link set eth0 mtu 32000 txqueuelen 2000 up")
    for words in (*up, "route replace default dev eth0"):  # Ray finds its own address by the default route
        subprocess.run(["ip", *words.split()], check=True)
    enter(home)
    return handle


class Line:
    """One direction of a port's line. Connections take turns on it, as the queues of hosts let them.

    Else a short question would wait behind all that others have under way.
    """

    def __init__(self) -> None:
        self.rate = 0.0  # bytes per second; 0: no limit
        self.busy = False
        self._waiting: dict[bytes, deque[bytes]] = {}  # packets by connection, the next one first

    def put(self, packet: bytes) -> None:
        """Let a packet wait for its turn."""
        connection = packet[12:24]  # addresses and ports, as IP headers have no options here
        self._waiting.setdefault(connection, deque()).append(packet)

    def carry(self) -> tuple[float, bytes] | None:
        """Begin with the next packet; return its seconds and the packet. None: the line is busy, or nobody waits."""
        if self.busy or not self._waiting:
            return None
        connection = next(iter(self._waiting))
        packets = self._waiting.pop(connection)
        packet = packets.popleft()
        if packets:
            self._waiting[connection] = packets
        self.busy = True
        return (len(packet) / self.rate if self.rate else 0.0), packet


class Switch:
    """The ports, and the packets under way between them."""

    def __init__(self, ports: dict[bytes, int]) -> None:
        self._ports = ports
        self._up, self._down = ({ip: Line() for ip in ports} for _ in range(2))
        self._delay = 0.0
        self._sent_bytes = 0
        self._cut: set[bytes] = set()
        self._due: list[
            tuple[float, int, Line | None, bytes]
        ] = []  # when a line has carried a packet; None: it arrives
        self._order = itertools.count()

    def command(self, line: str) -> None:
        """Carry out a command."""
        match line.split():
            case ["rate", ip, value]:
                for way in (self._up, self._down):
                    way[socket.inet_aton(ip)].rate = float(value)
            case ["delay", value]:
                self._delay = float(value)
            case ["cut", ip]:
                self._cut.add(socket.inet_aton(ip))
            case ["heal", ip]:
                self._cut.discard(socket.inet_aton(ip))
            case ["count"]:
                print(self._sent_bytes, flush=True)
            case _:
                raise ValueError(line)

    def wait(self, *others: int) -> list[int]:
        """Deliver what is due and take in what arrives, until one of other files can be read; return those."""
        while True:
            timeout = max(0.0, self._due[0][0] - time.perf_counter()) if self._due else None
            readable = select.select([*self._ports.values(), *others], [], [], timeout)[0]
            now = time.perf_counter()
            while self._due and self._due[0][0] <= now:
                due, _, line, packet = heapq.heappop(self._due)
                self._happen(due, line, packet)
            for handle in set(readable) - set(others):
                self._take(handle, now)
            if found := [handle for handle in others if handle in readable]:
                return found

    def _take(self, handle: int, now: float) -> None:
        """Read packets of a port, and let them wait for its line."""
        for _ in range(READS):
            try:
                packet = os.read(handle, 65536)
            except BlockingIOError:
                return
            if packet[16:20] in self._ports:  # nothing else is there, as where packets of IPv6 go
                self._sent_bytes += len(packet)
                self._wait_for(self._up[packet[12:16]], packet, now)

    def _happen(self, now: float, line: Line | None, packet: bytes) -> None:
        """Take a packet from its sender's line to its receiver's, or from there to where it goes."""
        source, target = packet[12:16], packet[16:20]
        if line is None:
            if not {source, target} & self._cut:
                with suppress(OSError):  # a full device drops the packet, as lines do
                    os.write(self._ports[target], packet)
            return
        line.busy = False
        if line is self._up[source]:
            self._wait_for(self._down[target], packet, now)
        else:
            self._push(now + self._delay, None, packet)
        self._carry(line, now)

    def _wait_for(self, line: Line, packet: bytes, now: float) -> None:
        line.put(packet)
        self._carry(line, now)

    def _carry(self, line: Line, now: float) -> None:
        if carried := line.carry():
            seconds, packet = carried
            self._push(now + seconds, line, packet)

    def _push(self, due: float, line: Line | None, packet: bytes) -> None:
        heapq.heappush(self._due, (due, next(self._order), line, packet))


def main() -> None:
    """Join the namespaces and serve until the input ends."""
    home = f"/proc/{os.getpid()}/fd/{os.open('/proc/self/ns/net', os.O_RDONLY)}"
    pairs = (argument.split("=") for argument in sys.argv[1:])
    switch = Switch({socket.inet_aton(ip): port(namespace, ip, home) for namespace, ip in pairs})
    print("ready", flush=True)
    while switch.wait(sys.stdin.fileno()):
        if not (lines := os.read(sys.stdin.fileno(), 4096).decode()):
            return
        for line in lines.splitlines():
            switch.command(line)


if __name__ == "__main__":
    main()
