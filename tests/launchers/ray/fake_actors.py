"""Worker actors without processes, whose answers a test sets, for the driver's failure detection."""

from ray.exceptions import GetTimeoutError

from distopt.launchers.ray.hosts.liveness import ActorTeam, WorkerMonitor
from distopt.launchers.ray.protocol import WorkerApi
from distopt.launchers.ray.transport.link import Link

TIMEOUT = 60


class FakeActor:
    """An answer is a value or an error, by the name of the method; a missing one has not arrived."""

    def __init__(self, **answers):
        self.answers = answers
        self.asked = []
        self.is_killed = False
        self.call = self

    def remote(self, name):
        method = name.rpartition(".")[2]
        self.asked.append(method)
        return self, method


def replace_ray(monkeypatch):
    """Let Ray's functions work on fake actors; return the signals that are then sent to processes."""
    signals = []

    def wait(references, **_):
        ready = [(actor, method) for actor, method in references if method in actor.answers]
        return ready, [reference for reference in references if reference not in ready]

    def get(reference, timeout=None):
        actor, method = reference
        answer = actor.answers.get(method, GetTimeoutError())
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr("ray.wait", wait)
    monkeypatch.setattr("ray.get", get)
    monkeypatch.setattr("ray.kill", lambda actor: setattr(actor, "is_killed", True))
    monkeypatch.setattr("os.kill", lambda pid, number: signals.append((pid, number)))
    return signals


def watch_teams(*teams):
    """Return a monitor of some teams of fake actors, of which the first hosts worker 0, the second worker 1, …"""
    monitor = WorkerMonitor("here", TIMEOUT)
    for worker, actors in enumerate(teams):
        handles = [WorkerApi(Link(actor)) for actor in actors]
        monitor.start_team(ActorTeam(handles, [worker]), lambda handle: handle.train.submit())
    return monitor
