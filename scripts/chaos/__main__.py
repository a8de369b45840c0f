"""`python -m scripts.chaos`: train every optimizer under faults, for the table of `results/published/faults.md`."""

import argparse
import json
from collections.abc import Iterator, Sequence
from pathlib import Path

from distopt.schema.run import RELEASE
from distopt.system.files import programs
from scripts.chaos.account import Account, frame
from scripts.chaos.page import summary, write
from scripts.chaos.scenes import Scene, play, scenes

PAGE = Path(__file__).parent.parent.parent / "results" / "published" / "faults.md"


def main() -> None:
    """Carry out the disturbed runs, print their accounts, and write the table."""
    parser = argparse.ArgumentParser(prog="python -m scripts.chaos", description=__doc__)
    parser.add_argument("--only", help="names of runs, separated by commas: adag,easgd,adag/nodes; all otherwise")
    parser.add_argument("--seed", type=int, default=0, help="of the faults")
    parser.add_argument(
        "--output",
        type=Path,
        default=PAGE.with_suffix(""),
        help="accounts are kept here; a release repeats none of its own",
    )
    parser.add_argument("--page", action="store_true", help=f"write {PAGE.name}, with the last account of every run")
    args = parser.parse_args()
    args.output.mkdir(parents=True, exist_ok=True)
    asked = [scene for scene in scenes(args.seed) if args.only is None or scene.name in args.only.split(",")]
    kept = args.output / f"accounts-{args.seed}.jsonl"
    programs.keep()
    found = list(_accounts(asked, kept))
    print(frame(found).to_string(index=False))
    print("\n".join(summary(found)))
    if args.page:
        stored = _read_accounts(kept)
        write([stored[scene.name] for scene in scenes(args.seed) if scene.name in stored], PAGE)
    if not all(a.sound for a in found):
        raise SystemExit("a kill came too late, a commit was applied twice, lost or trained again, or a replay differs")


def _read_accounts(kept: Path) -> dict[str, Account]:
    """Return the last account of each scene."""
    lines = kept.read_text().splitlines() if kept.is_file() else []
    return {a.name: a for a in (Account(**json.loads(line)) for line in lines)}


def _accounts(asked: Sequence[Scene], kept: Path) -> Iterator[Account]:
    """Yield the account of each scene; play those that have no sound one of this release."""

    earlier = {name: a for name, a in _read_accounts(kept).items() if a.sound and a.release == RELEASE}
    for scene in asked:
        if scene.name not in earlier:
            earlier[scene.name] = one = play(scene)
            with kept.open("a") as file:
                file.write(json.dumps(one._asdict()) + "\n")
            print(frame([one]).to_string(index=False), flush=True)
        yield earlier[scene.name]


if __name__ == "__main__":
    main()
