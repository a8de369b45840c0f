"""The page of the features that each exchange mode supports."""

from collections.abc import Iterator

from distopt.rules.modes import ModeName
from distopt.training.checks.support import CONFLICTS, FEATURES, REFUSED, Refusal

TITLES: dict[ModeName, str] = {
    "server": "one server",
    "shards": "sharded servers",
    "allreduce": "all-reduce",
    "regions": "regions",
    "gossip": "gossip",
}


def _describe_refusal(refusal: Refusal | None) -> str:
    if refusal is None:
        return "yes"
    if refusal.in_lockstep:
        return "in rounds"
    return "simulated" if refusal.simulated else "on Ray" if refusal.real else "no"


def render_page() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield "# Supported combinations"
    yield (
        "Features by exchange mode. *Simulated* ones run with `launcher=sim` alone. Anything else is refused before\n"
        "training, with the nearest combinations that work. Single optimizers have further limits with\n"
        "[compression](compression.md#which-optimizers-can-be-compressed),\n"
        "[fragments](compression.md#fragments-and-overlap), [sharding](clusters.md#sharded-parameter-servers)\n"
        "and [all-reduce](clusters.md#all-reduce)."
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
