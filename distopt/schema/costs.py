"""The costs by which runs are ranked. Each is also an axis of their learning curves."""

from typing import Literal, NamedTuple

Axis = Literal["time", "updates", "samples", "tokens", "bytes", "bytes_up", "epochs"]


class CostKind(NamedTuple):
    """What a cost is called."""

    noun: str  # within a sentence
    title: str  # begins a caption
    column: str  # of a comparison, with the cost to reach and hold the target
    needs: str = ""  # what a run must train on to have it
    is_traffic: bool = False  # counted in bytes, after compression


TIME: Axis = "time"
COSTS: dict[Axis, CostKind] = {
    TIME: CostKind("time", "Seconds", "time_to_hold_s"),
    "updates": CostKind("updates", "Updates", "updates_to_hold"),
    "samples": CostKind("samples", "Samples of all workers", "samples_to_hold", needs="data"),
    "tokens": CostKind("tokens", "Tokens of all workers", "tokens_to_hold", needs="text"),
    "bytes": CostKind("bytes", "Bytes in both directions", "bytes_to_hold", is_traffic=True),
    "bytes_up": CostKind("uploaded bytes", "Bytes uploaded by all workers", "bytes_up_to_hold", is_traffic=True),
    "epochs": CostKind("epochs", "Epochs", "epochs_to_hold", needs="data"),
}
AXES = tuple(COSTS)
ROUNDS = COSTS["updates"]._replace(noun="rounds", title="Rounds")  # where every update is one


def refuse_cost(axis: Axis, *, has_data: bool, has_text: bool) -> str | None:
    """Return why a run does not have a cost; None if it has."""
    needs = COSTS[axis].needs
    is_known = {"data": has_data, "text": has_text}.get(needs, True)
    return None if is_known else f"cost={axis}: needs runs that train on {needs}; take cost=updates"
