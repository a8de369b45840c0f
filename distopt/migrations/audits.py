"""The audit that releases up to 0.3 wrote into the folder of every final run, since a tuning had no record."""

from collections.abc import Collection, Sequence
from pathlib import Path

from distopt.migrations.findings import remove_guessed_remedy
from distopt.system.files.untrusted import BROKEN, read_mapping, reason

AUDIT = "audit.json"
#: the words of the findings that do not count against a leader
KINDS = {"edge": "on an edge", "failed": "trials failed", "repeats": "searches disagree"}


def has_audit(folder: Path) -> bool:
    """Return whether a run's folder has one, which makes it a final run."""
    return (folder / AUDIT).exists()


def read_audit(folders: Sequence[Path]) -> tuple[bool, list[str]] | None:
    """Return whether the audit in the last folder that has one names a winner, and its findings; else None."""
    if not (paths := [folder / AUDIT for folder in folders if has_audit(folder)]):
        return None
    try:
        kept = read_mapping(paths[-1])
        return bool(kept["winner"]), [*map(str, kept["findings"])]
    except BROKEN as error:
        return False, [f"{paths[-1]} cannot be read ({reason(error)})"]


def recover_findings(folders: Sequence[Path], labels: Collection[str]) -> list[tuple[str, str | None, str]]:
    """Return kind, contender and words of each finding on some final runs."""
    _, lines = read_audit(folders) or (False, ["this tuning has no audit"])
    findings = []
    for line in lines:
        contender = next((label for label in labels if line.startswith(f"{label}: ")), None)
        kind = next((kind for kind, words in KINDS.items() if words in line), "audit")
        findings.append((kind, contender, remove_guessed_remedy(line.removeprefix(f"{contender}: "))))
    return findings
