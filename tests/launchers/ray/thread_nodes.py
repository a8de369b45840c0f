"""Several nodes for actors that are threads: across nodes they use streams on loopback, whose traffic is counted."""

import threading
from collections import Counter
from types import SimpleNamespace

from distopt.launchers.ray import startup
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.transport import stream
from distopt.launchers.ray.transport.channel import Channel
from distopt.records import Watch
from tests.launchers.ray import threads

NODES = [threads.NODE, "1a" * 28, "2a" * 28, "3a" * 28]  # the first is the driver's


class Traffic:
    """What is sent while the clock runs."""

    def __init__(self):
        self.is_training = threading.Event()
        self.pushes = []  # the size of everything that is sent on a stream, either way
        self.calls = Counter()  # over Ray, by method


def spread_actors(monkeypatch, *hosts):
    """Put the worker actors on the nodes with these numbers, and servers where they ask to be; return the traffic."""
    import ray

    bundles = [NODES[host] for host in hosts]
    nodes = [{"NodeID": node, "Alive": True, "Resources": {"CPU": 4}} for node in {NODES[0], *bundles}]

    def remote(host):
        def options(scheduling_strategy, **_):
            def create(*arguments):
                actor = threads.Actor(host, *arguments)
                node = getattr(scheduling_strategy, "node_id", None)
                actor.node = node or bundles[scheduling_strategy.placement_group_bundle_index]
                return actor

            return SimpleNamespace(remote=create)

        return SimpleNamespace(options=options)

    def read_context():
        actor = threads._context().current_actor
        return SimpleNamespace(get_node_id=lambda: actor.node if actor else NODES[0], current_actor=actor)

    monkeypatch.setattr(ray, "remote", remote)
    monkeypatch.setattr(ray, "get_runtime_context", read_context)
    monkeypatch.setattr(ray, "nodes", lambda: nodes)
    monkeypatch.setattr(ray, "cluster_resources", lambda: {"CPU": len(bundles)})
    monkeypatch.setattr(ray.util, "placement_group_table", lambda _: {"bundles_to_node_id": bundles})
    monkeypatch.setattr(ray.util, "get_node_ip_address", lambda: "127.0.0.1")
    monkeypatch.setattr(startup, "require_same_versions", lambda *_, **__: None)
    monkeypatch.setattr(Channel, "probe", lambda channel: None)
    return count_traffic(monkeypatch)


def count_traffic(monkeypatch):
    traffic = Traffic()
    push, send, start_clock, enter = stream._push, threads.Actor._send, Journal.start_clock, Watch.enter

    def count_push(connection, buffer):
        if traffic.is_training.is_set():
            traffic.pushes.append(len(buffer))
        push(connection, buffer)

    def count_call(actor, name, *arguments):
        traffic.calls[name.rpartition(".")[2]] += traffic.is_training.is_set()
        return send(actor, name, *arguments)

    monkeypatch.setattr(stream, "_push", count_push)
    monkeypatch.setattr(threads.Actor, "_send", count_call)
    monkeypatch.setattr(Journal, "start_clock", lambda journal: traffic.is_training.set() or start_clock(journal))
    monkeypatch.setattr(Watch, "enter", lambda watch, phase: traffic.is_training.clear() or enter(watch, phase))
    return traffic
