"""Images that show the output of the manual's own commands."""

import shutil
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from scripts.tools import browser, manual

TRAINING = ("run", "tune", "advise")


class Example(NamedTuple):
    """An image that the commands of a page write."""

    page: str
    word: str  # which these commands contain, and the page's other commands do not
    file: str

    def commands(self) -> list[list[str]]:
        """Return the arguments of the commands, without those that only print a table."""
        every = manual.commands(manual.DOCS / f"{self.page}.md")
        return [words for words in every if self.word in " ".join(words) and words[0] != "compare"]

    def draw(self, path: Path, work: Path, *, train: bool = True) -> None:
        """Run the commands in a folder below `work`, and write their image to `path`."""
        folder = work / self.page.removeprefix("../")
        folder.mkdir(parents=True, exist_ok=True)
        manual.write_sources(manual.DOCS / f"{self.page}.md", folder)
        for words in self.commands():
            if train or words[0] not in TRAINING:
                subprocess.run([sys.executable, "-m", "distopt", *words], cwd=folder, check=True)
        if self.file.endswith(".html"):
            _screenshot(folder / self.file, path)
        else:
            shutil.copyfile(folder / self.file, path)


EXAMPLES = {
    "gap": Example("../README", "tune", "tuning/plots/gap.png"),
    "overview": Example("tuning", "ethernet_10g,wan optimizer=sequential", "tuning/plots/tuning.png"),
    "comparison": Example("quickstart", "results/wan", "paper/convergence_time.png"),
    "report": Example("quickstart", "results/wan", "wan.html"),
    "clients": Example("federated", "results/clients", "results/clients/plots/clients.png"),
    "unequal": Example("federated", "results/unequal", "results/unequal/plots/convergence_time.png"),
    "neighbours": Example("decentralized", "results/ring", "results/ring/plots/convergence_time.png"),
    "exchanges": Example("compression", "results/overlap", "results/overlap/plots/exchanges.png"),
    "crossover": Example("tutorials/choose", "wan cluster.network.collective=ring steps", "advice/crossover.png"),
    "sensitivity": Example("paper", "results/clip", "results/clip/plots/loss_over_optimizer-clip.png"),
    "bytes": Example("paper", "results/bytes", "results/bytes/plots/tradeoff_bytes_up.png"),
    "new_optimizer": Example("tutorials/new-optimizer", "tune", "tuning/plots/scaling.png"),
}


def _screenshot(file: Path, path: Path) -> None:
    if not (executable := browser.executable()):
        raise SystemExit(f"{path.name} is a screenshot; install one of {', '.join(browser.NAMES)}")
    with browser.launched(executable) as chromium:
        page, _ = browser.show(chromium, file, viewport={"width": 1240, "height": 1800})
        page.screenshot(path=path)
