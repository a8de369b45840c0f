"""The accounts of disturbed runs as a table in a page."""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from scripts.chaos.account import Account, frame

BEGIN, END = "<!-- chaos -->", "<!-- /chaos -->"
LEGEND = """The table has the last measurement of each run.

- *Processes* and *calls* count injected faults. Only actors that are alive at the end report those of calls,
  so there were more.
- *Recoveries* are the recorded losses of worker actors, and restarts from a checkpoint.
- *Received* includes retries. With regions it counts the global server's calls alone.
- *Low* and *high* bound a 95 % prediction interval for the accuracy of an undisturbed run, cut off at 1.
- *away_s* is the time between a replaced worker's last commit and its next. For a stuck worker it includes
  the 60 s of `launcher.timeout`.
- With `continue`, a run finishes with two of its four workers."""


def summary(accounts: Sequence[Account]) -> list[str]:
    """Return the sums over all runs, one line each."""
    faults: Counter[str] = Counter()
    for a in accounts:
        faults.update(a.faults)
    kinds = ", ".join(f"{number} {kind}" for kind, number in sorted(faults.items()))
    away = [seconds for a in accounts for seconds in a.away_s]
    asked = [a.as_expected for a in accounts if a.as_expected is not None]
    lines = [
        f"{len(accounts)} runs, {faults.total()} faults ({kinds})",
        f"{sum(a.applied for a in accounts)} commits applied, of {sum(a.calls for a in accounts)} that were received: "
        f"{sum(a.duplicated for a in accounts)} applied twice, {sum(a.lost for a in accounts)} lost",
        f"{sum(a.recoveries for a in accounts)} recoveries; in {sum(a.struck for a in accounts)} of {len(accounts)} "
        "runs every kill struck during training",
        f"{sum(a.identical for a in accounts)} of {len(accounts)} replays agree (every bit, except for all-reduce)",
        f"{sum(asked)} of {len(asked)} runs as accurate as undisturbed ones (95 % prediction interval of five seeds)",
    ]
    for policy in sorted({a.on_worker_loss for a in accounts}):
        if outside := [a.name for a in accounts if a.on_worker_loss == policy and a.as_expected is False]:
            lines.append(f"outside that interval, with `{policy}`: {', '.join(outside)}")
    lines.append("measured with release " + " and ".join(dict.fromkeys(a.release for a in accounts)))
    if away:
        lines.append(f"a replaced worker was away for {np.median(away):.1f} s (median), {max(away):.1f} s at most")
    return lines


def write(accounts: Sequence[Account], page: Path) -> None:
    """Write legend, sums and table between the marks of a page."""
    before, _, rest = page.read_text(encoding="utf-8").partition(BEGIN)
    _, _, after = rest.partition(END)
    items = "\n".join(f"- {line}" for line in summary(accounts))
    content = f"{LEGEND}\n\nIn all:\n\n{items}\n\n{_table(accounts)}"
    page.write_text(f"{before}{BEGIN}\n{content}\n{END}{after}", encoding="utf-8")


def _table(accounts: Sequence[Account]) -> str:
    rows = frame(accounts)
    digits = {name: f"{{:.{3 if name in ('accuracy', 'low', 'high') else 1}f}}" for name in rows}
    lines = ["| " + " | ".join(rows.columns) + " |", "|" + "---|" * len(rows.columns)]
    for row in rows.itertuples(index=False):
        cells = [
            "" if value is None or value != value else digits[name].format(value) if isinstance(value, float) else value
            for name, value in zip(rows.columns, row, strict=True)
        ]
        lines.append("| " + " | ".join(map(str, cells)) + " |")
    return "\n".join(lines)
