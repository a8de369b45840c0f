"""The nodes that actors run on: joining an existing cluster. `local_cluster.py` starts one on this machine."""

import os
import socket
import traceback
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from distopt.errors import ConfigError, DistoptError, listed
from distopt.launchers.ray.hosts import local_cluster, session, versions
from distopt.system import gpus

KEY = "launcher.address"
Wait = Callable[[list[Any], str], Any]  # returns the values of references; the text says what they are
ANSWER_S = 5
HELLO = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])  # of HTTP/2, with empty settings
HEAD, SETTINGS = 9, 4  # bytes before what a frame holds, and the type of the frame that answers

_gpu_problems: dict[tuple[str, str], str | None] = {}  # by node and framework


def call(address: str, key: str = KEY) -> None:
    """Raise ConfigError if nobody listens at `HOST:PORT`; Ray would try for minutes. Other forms are left to Ray."""
    host, _, port = address.rpartition(":")
    if not port.isdigit() or "/" in host:
        return
    if why := _silent(host.strip("[]"), int(port)):
        raise ConfigError(
            f"{key}={address}: nobody answers there ({why}); give the address that `ray start --head` "
            "printed, or null for this machine alone"
        )


def reach(nodes: Sequence[Mapping[str, Any]], key: str = KEY) -> None:
    """Raise DistoptError if a line to a node is down; Ray would notice after half a minute, and wait for it meanwhile.

    Args:
        nodes: as `ray.nodes()` tells them.
        key: the setting that names the cluster.
    """
    places = [(node["NodeManagerAddress"], int(node["NodeManagerPort"])) for node in nodes if node["Alive"]]
    with ThreadPoolExecutor(min(len(places), 64)) as pool:
        answers = list(pool.map(_silent, *zip(*places, strict=True)))
    if silent := [f"node {host} ({why})" for (host, _), why in zip(places, answers, strict=True) if why]:
        raise DistoptError(
            f"{key}: no answer from the cluster's {', '.join(silent)}; fix the network, or stop the node"
        )


def _silent(host: str, port: int) -> str | None:
    """Return why nobody can be spoken to at an address as Ray's processes can; None: somebody can.

    These speak gRPC. Ray would wait for minutes for the answer of something else, such as its own dashboard.
    """
    try:
        with socket.create_connection((host, port), ANSWER_S) as connection:
            if os.environ.get("RAY_USE_TLS", "0") != "0":
                return None
            connection.sendall(HELLO)
            answer = connection.recv(HEAD, socket.MSG_WAITALL)
    except (OSError, OverflowError) as error:
        return getattr(error, "strerror", None) or str(error)
    return None if len(answer) == HEAD and answer[3] == SETTINGS else "what listens is not Ray"


@contextmanager
def joined(address: str, log: bool = False, key: str = KEY) -> Iterator[Any]:
    """Connect to a cluster for the duration of a block, unless the program is connected to it; yield the module `ray`.

    Args:
        address: `HOST:PORT`, or `auto` on a machine of the cluster.
        log: whether to show what actors print.
        key: the setting that has the address.

    Raises:
        DistoptError: no cluster answers there, it rejects the token, or one of its nodes does not answer.
    """
    if ray := session.connected():
        _require_same(address, ray.get_runtime_context().gcs_address, key)
        yield ray
        return
    retries = {"RAY_NUM_REDIS_GET_RETRIES": str(ANSWER_S)}  # seconds, if something else answers there
    with session.configured(defaults=retries) as ray:
        try:
            session.init(ray, address=address, log_to_driver=log)
        except (ConnectionError, RuntimeError, ValueError, ray.exceptions.AuthenticationError) as error:
            raise DistoptError(f"{key}={address}: {_refusal(ray, error)}") from None
        try:
            if "://" not in address:  # a driver outside the cluster speaks to its head alone
                reach(ray.nodes(), key)
            yield ray
        finally:
            ray.shutdown()


def _require_same(address: str, current: str, key: str) -> None:
    """Raise ConfigError if `HOST:PORT` is not the cluster that the program is connected to."""
    (host, _, port), (own_host, _, own_port) = address.rpartition(":"), current.rpartition(":")
    if not port.isdigit() or "/" in host:
        return
    hosts = {str(found[4][0]) for found in socket.getaddrinfo(host.strip("[]"), None)}
    if port != own_port or not hosts & {own_host.strip("[]"), "127.0.0.1", "::1"}:  # Ray renames loopback
        raise ConfigError(
            f"{key}={address}: this program is connected to the cluster at {current}; set "
            f"{key}=auto to use that one, or call ray.shutdown() first"
        )


def _refusal(ray: Any, error: BaseException) -> str:
    """Return why a connection failed; Ray wraps authentication errors in a ConnectionError."""
    if ray.exceptions.AuthenticationError.__name__ not in "".join(traceback.format_exception(error)):
        return f"no Ray cluster answers ({error})"
    return (
        "token authentication failed; set RAY_AUTH_MODE=token, and give the cluster's token in RAY_AUTH_TOKEN or in "
        "~/.ray/auth_token"
    )


def lacking_cuda(ray: Any, wait: Wait, framework: gpus.Framework | None = gpus.JAX, key: str = KEY) -> list[str]:
    """Return why a framework cannot use the GPUs of some nodes, for each of them. A node is asked once."""
    if framework is None:
        return []
    if local_cluster.running():
        return [*filter(None, [gpus.explain_unusable(framework)])]
    with_gpus = [node for node in ray.nodes() if node["Alive"] and node["Resources"].get("GPU")]
    addresses = {node["NodeID"]: node["NodeManagerAddress"] for node in with_gpus}
    if unknown := [node for node in addresses if (node, framework) not in _gpu_problems]:
        require_same_versions(ray, unknown, wait, key)  # since they run their own copy of the function
        explain = ray.remote(gpus.explain_unusable).options
        asked = [
            explain(num_cpus=0, scheduling_strategy=on_node(node)).remote(framework, addresses[node])
            for node in unknown
        ]
        for node, problem in zip(unknown, wait(asked, "an answer of the nodes with GPUs"), strict=True):
            _gpu_problems[node, framework] = problem
    return [problem for node in addresses if (problem := _gpu_problems[node, framework])]


def require_same_versions(
    ray: Any, nodes: Collection[str], wait: Wait, key: str = KEY, more: tuple[str, ...] = ()
) -> None:
    """Raise DistoptError if nodes have other versions than this process of what computes a run, or of `more`."""
    if not nodes:
        return
    answers = _ask(ray, versions.installed, nodes, more)
    here, there = versions.installed(more), wait([*answers.values()], f"an answer of {len(nodes)} nodes")
    address = {node["NodeID"]: node["NodeManagerAddress"] for node in ray.nodes()}
    others = [(address[node], versions.difference(here, found)) for node, found in zip(answers, there, strict=True)]
    if told := [f"the node {host} has {other}" for host, other in others if other]:
        raise DistoptError(f"{key}: {listed(told, 3)}; install the same versions on every node")


def have_same_hardware(ray: Any, nodes: Collection[str], wait: Wait) -> bool:
    """Return whether nodes have the same GPUs, drivers and processors, which XLA requires of a group of processes."""
    if len(nodes) == 1:
        return True
    answers = _ask(ray, versions.describe_hardware, nodes)
    return len(set(wait([*answers.values()], f"an answer of {len(nodes)} nodes"))) == 1


def _ask(ray: Any, function: Callable[..., Any], nodes: Iterable[str], *arguments: Any) -> dict[str, Any]:
    """Call a function of `versions` on nodes, whatever distopt they have; return the references by node."""
    from ray import cloudpickle

    cloudpickle.register_pickle_by_value(versions)
    try:
        ask = ray.remote(function)
        return {node: ask.options(num_cpus=0, scheduling_strategy=on_node(node)).remote(*arguments) for node in nodes}
    finally:
        cloudpickle.unregister_pickle_by_value(versions)


def on_node(node: str) -> Any:
    """Return the strategy that places an actor or a task on a node, or nowhere."""
    from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

    return NodeAffinitySchedulingStrategy(node, soft=False)
