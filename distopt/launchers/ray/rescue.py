"""The parameters that workers still hold when the center was lost with its server."""

from collections.abc import Sequence
from contextlib import suppress

from distopt.launchers.ray.protocol import WorkerApi
from distopt.launchers.ray.transport.link import Lost, start_thread
from distopt.rules import Params


def fetch_recent_parameters(actors: Sequence[WorkerApi]) -> Params | None:
    """Return the parameters after the latest exchange of any actor that answers; None if none has made one."""
    calls = {actor: start_thread(actor.measure_parameter_age) for actor in actors}
    ages = {}
    for actor, call in calls.items():
        with suppress(Lost):
            if (age_s := call.result()) is not None:
                ages[actor] = age_s
    for actor in sorted(ages, key=ages.__getitem__):
        with suppress(Lost):
            return actor.fetch_latest_parameters()
    return None
