"""Peak memory of all processes of a run, and what `distopt predict` says of it."""

import json
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from scripts.bench.tools import Measure

TEXT = "dataset=pydoc dataset.context=16 dataset.validation_fraction=0.0005"
GPT = f"model=gpt model.width=512 model.layers=10 model.heads=8 {TEXT} batch_size=4 workers=2 optimizer=diloco"
SHORT = "optimizer.window=1 epochs=null evaluate.samples=8 evaluate.share=null budget=per_worker"
RUNS = {
    "mlp": ("MLP with 16 million parameters, ADAG, 4 simulated workers", "model.hidden=[4000,4000] workers=4 steps=3"),
    "resnet": (
        "ResNet, batches of 256 images of 28×28, 2 simulated workers",
        "model=resnet dataset=npz dataset.file={data} batch_size=256 workers=2 steps=2",
    ),
    "gpt": ("GPT with 32 million parameters, DiLoCo, 2 simulated workers", f"{GPT} steps=2"),
    "gpt-ray": ("that GPT on Ray, with checkpoints", f"{GPT} steps=3 checkpoint.every=1 launcher=ray"),
    "lora": (
        "LoRA of rank 8 on distilgpt2, DiLoCo, 8 simulated workers",
        f"model=hf model.id=distilbert/distilgpt2 model.lora.rank=8 {TEXT} optimizer=diloco workers=8 steps=2",
    ),
    "scaffold": (
        "MLP with 0.3 million parameters, SCAFFOLD, 10 of 1,000 simulated clients",
        "optimizer=scaffold local=sgd workers=1000 clients.share=0.01 model.hidden=[500,500] stop.updates=3",
    ),
}


def estimate(name: str, data: Path) -> Iterator[Measure]:
    """Compare the memory estimate with the peak of a run."""
    title, settings = RUNS[name]
    words = [word.format(data=data) for word in f"launcher=sim {SHORT} {settings} evaluate.points=1".split()]
    predicted = _predicted(words)["memory_node" if "launcher=ray" in words else "memory_sim"]
    peak = peak_bytes([*words, f"output={data.parent}"])
    yield Measure(title, "GB", [peak / 1e9], "`distopt predict --memory`", [predicted / 1e9])


def peak_bytes(overrides: Sequence[str]) -> int:
    """Return the peak sum of the proportional set sizes of a run's processes."""
    print("distopt run", *overrides, file=sys.stderr, flush=True)
    driver, peak = psutil.Popen([sys.executable, "-m", "distopt", "run", *overrides], stdout=sys.stderr), 0
    while driver.poll() is None:
        with suppress(psutil.Error):  # one has just ended
            family = [driver, *driver.children(recursive=True)]
            peak = max(peak, sum(each.memory_full_info().pss for each in family))
        time.sleep(0.2)
    if driver.returncode:
        raise SystemExit(f"distopt run {' '.join(overrides)} failed")
    return peak


def _predicted(overrides: Sequence[str]) -> dict[str, int]:
    command = [sys.executable, "-m", "distopt", "predict", *overrides, "--memory", "--format", "json"]
    return dict(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout))
