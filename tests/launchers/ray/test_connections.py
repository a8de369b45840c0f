"""Every worker has its connection to each of its servers before the clock starts."""

import pytest

import distopt
from distopt.launchers.ray.control.journal import Journal
from distopt.launchers.ray.remote import ActorApi
from distopt.launchers.ray.transport.link import Link

pytestmark = [pytest.mark.slow, pytest.mark.threads]


@pytest.mark.parametrize(
    ("overrides", "connections", "pings"),
    [("optimizer=adag", 6, 0), ("optimizer=dpsgd", 6, 0), ("optimizer=hierarchical", 6, 9)],
)
def test_connections_are_opened_before_the_start(tmp_path, monkeypatch, overrides, connections, pings):
    events = []
    start = Journal.start_clock
    call_async = Link.call_async

    def note_call(link, request):
        events.append(request.name)
        return call_async(link, request)

    monkeypatch.setattr(Link, "open", lambda link, callers: events.extend(["open"] * callers) or link)
    monkeypatch.setattr(Link, "call_async", note_call)
    monkeypatch.setattr(Journal, "start_clock", lambda *given: events.append("start") or start(*given))
    assert distopt.run(f"model=booth dataset=none workers=6 steps=20 {overrides} output={tmp_path}").finished
    before = events[: events.index("start")]
    assert (before.count("open"), before.count(ActorApi.ping.name)) == (connections, pings)
