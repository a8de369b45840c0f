"""The page of the features that each exchange mode supports."""

from collections.abc import Iterator
from typing import NamedTuple

from distopt.rules.modes import ModeName
from distopt.training.checks.support import CONFLICTS, FEATURES, REFUSED, Refusal

TITLES: dict[ModeName, str] = {
    "server": "one server",
    "shards": "sharded servers",
    "allreduce": "all-reduce",
    "regions": "regions",
    "gossip": "gossip",
}


class Limit(NamedTuple):
    """What a feature needs besides a suitable mode. The rules refuse by their properties, which this sums up."""

    keys: tuple[str, ...]  # that ask for it
    others: tuple[str, ...]  # that may stand in its way
    needs: str


OPTIMIZER = ("optimizer",)
LIMITS = (
    Limit(
        ("compression",),
        ("optimizer", "fragments"),
        "workers that [send updates or gradients](compression.md#which-optimizers-can-be-compressed)",
    ),
    Limit(("fragments",), OPTIMIZER, "[messages that can be cut](compression.md#fragments-and-overlap)"),
    Limit(("quorum",), OPTIMIZER, "[a barrier, and commits that may come late](compression.md#quorums)"),
    Limit(
        ("fold", "attack"),
        ("optimizer", "compression"),
        "[a mean of enough uncompressed commits](federated.md#robust-aggregation)",
    ),
    Limit(
        ("clients",),
        ("optimizer", "on_bad_commit", "cluster"),
        "[clients that may leave](federated.md#client-sampling), without losing a state of theirs",
    ),
    Limit(
        ("launcher.servers", "cluster.server"),
        ("optimizer", "compression", "clients", "servers"),
        "[an update that works shard by shard](clusters.md#sharded-parameter-servers)",
    ),
    Limit(
        ("launcher.exchange", "cluster.network"),
        OPTIMIZER,
        "[a barrier, and an update of the commits' mean](clusters.md#all-reduce)",
    ),
    Limit(
        ("launcher.on_worker_loss", "cluster.failures"),
        ("optimizer", "clients"),
        "rounds that can do without a worker",
    ),
    Limit(
        ("topology",),
        ("optimizer", "workers"),
        "a gossip optimizer, and [a graph](decentralized.md#topologies) that suits it",
    ),
    Limit(
        ("local",),
        ("optimizer", "schedule"),
        "a method that takes its steps; a schedule-free one, also that the server takes them, without a schedule",
    ),
    Limit(
        ("schedule.clock",),
        ("optimizer", "compression", "fragments"),
        "workers that can follow that clock; for `updates`, they adopt the whole center after each commit",
    ),
    Limit(("model.statistics",), ("optimizer", "model="), "a model with running statistics; an ensemble keeps its own"),
    Limit(
        ("diagnostics", "evaluate", "dataset.resident"),
        OPTIMIZER,
        "what they measure or keep: one center, single updates, and workers with samples of their own",
    ),
)


def _describe_refusal(refusal: Refusal | None) -> str:
    if refusal is None:
        return "yes"
    return "simulated" if refusal.simulated else "on Ray" if refusal.real else "no"


def render_page() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield "# Supported combinations"
    yield (
        "Features by exchange mode. *Simulated* ones run with `launcher=sim` alone. Anything else is refused before\n"
        "training, with the nearest combinations that work. Single optimizers have [further limits](#further-limits)."
    )
    lines = [f"| setting | {' | '.join(TITLES.values())} |", "|---" * (1 + len(TITLES)) + "|"]
    for name, feature in FEATURES.items():
        found = [REFUSED[mode].get(name) for mode in TITLES]
        cells = [_describe_refusal(refusal) for refusal in found]
        lines.append(f"| `{feature.example}` | {' | '.join(cells)} |")
    yield "\n".join(lines)
    for mode, title in TITLES.items():
        if reasons := [f"| `{FEATURES[name].example}` | {each.reason} |" for name, each in REFUSED[mode].items()]:
            yield from (f"## {title.capitalize()}", "\n".join(["| refused | reason |", "|---|---|", *reasons]))
    rows = []
    for each in CONFLICTS:
        refused = (", ".join(f"`{feature.example}`" for feature in some) for some in (each.excludes, each.simulated))
        rows.append(f"| `{each.example}` | {' | '.join(refused)} | {each.reason} |")
    yield from (
        "## In every mode",
        "\n".join(["| with | refused | only simulated | reason |", "|---" * 4 + "|", *rows]),
    )
    yield "## Further limits"
    yield (
        "A value must suit the run's size and the settings that it builds on. For example, `quorum.size` is at most\n"
        "`workers`, and `cluster.server.cv` needs a random `cluster.server.law`."
    )
    limits = [f"| {', '.join(f'`{key}`' for key in each.keys)} | {each.needs} |" for each in LIMITS]
    yield "\n".join(["| setting | needs |", "|---|---|", *limits])
