"""Actors between two runs of a sweep: their processes keep their imports, compiled programs and reserved resources."""

from collections.abc import Hashable, Mapping
from typing import Any

from distopt.launchers.ray.transport.link import Actor

RUNS = 50  # that a set of actors hosts, as compiled programs stay in memory
ANSWER_S = 10.0  # in which idle actors must answer


class Idle:
    """A placement group and vacant actors, each by what it was created with."""

    def __init__(self, ray: Any) -> None:
        self._ray = ray
        self._actors: dict[Hashable, list[Actor]] = {}
        self._places: Any = None
        self._layout: Hashable = None
        self._runs = 0

    def places(self, layout: Hashable) -> Any:
        """Hand out the placement group if it has a layout and all actors answer; else drop all and return None."""
        if layout is None or layout != self._layout or self._runs >= RUNS or not self._vacate():
            self.clear()
        places, self._places, self._layout = self._places, None, None
        return places

    def take(self, key: Hashable) -> Actor | None:
        """Hand out an actor; None if there is no such one."""
        return self._actors[key].pop() if self._actors.get(key) else None

    def keep(self, layout: Hashable, places: Any, actors: Mapping[Actor, Hashable]) -> None:
        """Take back the placement group and the actors of a run that has ended without a fault."""
        self._layout, self._places, self._runs = layout, places, self._runs + 1
        for actor, key in actors.items():
            self._actors.setdefault(key, []).append(actor)
        if not self._vacate():
            self.clear()

    def clear(self) -> None:
        """End the actors and free their places."""
        from ray.util.placement_group import remove_placement_group

        for actor in self._every():
            self._ray.kill(actor)
        if self._places is not None:
            remove_placement_group(self._places)
        self._actors, self._places, self._layout, self._runs = {}, None, None, 0

    def _every(self) -> list[Actor]:
        return [actor for same in self._actors.values() for actor in same]

    def _vacate(self) -> bool:
        """Let all actors drop what they host; return whether all have answered."""
        from ray.exceptions import RayError

        try:
            self._ray.get([actor.vacate.remote() for actor in self._every()], timeout=ANSWER_S)
        except RayError:
            return False
        return True
