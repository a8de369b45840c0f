"""Peak memory of all processes of a run, in copies of its parameters, and what `distopt predict` says of it."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import psutil

from scripts.bench.tools import Line

TEXT = "dataset=pydoc dataset.context=16 dataset.validation_fraction=0.0005"
GPT = f"model=gpt model.layers=10 model.heads=8 {TEXT} batch_size=4 workers=2 optimizer=diloco"
SHORT = "optimizer.window=1 epochs=null evaluate.samples=8 evaluate.share=null"
MEDIUM = [*f"{GPT} {SHORT} model.width=512 steps=3 checkpoint.every=1".split()]
LARGE = [*f"{GPT} {SHORT} model.width=1024 steps=3 checkpoint.every=1 evaluate.points=1".split()]
THESIS = [*f"{SHORT} model=mlp_thesis dataset=npz workers=2 optimizer=averaging steps=40".split()]
ESTIMATED = {
    "MLP": "model.hidden=[4000,4000] optimizer=adag steps=3",
    "ResNet": "model=resnet dataset=fashion_mnist held_out=validation batch_size=256 workers=2 steps=2",
    "GPT": f"{GPT} model.width=512 steps=2",
    "LoRA": f"model=hf model.id=distilbert/distilgpt2 model.lora.rank=8 {TEXT} optimizer=diloco steps=2",
    "sampled SCAFFOLD": "optimizer=scaffold local=sgd workers=1000 clients.share=0.01 "
    "model.hidden=[500,500] stop.updates=3",
}


def estimates(data: Path) -> Iterator[Line]:
    """Compare the memory estimate with the peak of a simulation, for each kind of model and of state."""
    for name, settings in ESTIMATED.items():
        words = [*f"{SHORT} {settings} launcher=sim evaluate.points=1".split(), f"output={data.parent / 'estimates'}"]
        predicted, peak = _predicted(words)["memory_sim"], peak_bytes(words)
        detail = f"{predicted / 1e9:.2f} GB predicted, {peak / 1e9:.2f} GB measured"
        yield Line(f"sim: error of predict --memory, {name}", abs(predicted / peak - 1), "ratio", "<= 0.25", detail)


def memory(data: Path) -> Iterator[Line]:
    """Measure a GPT of 32 million parameters with DiLoCo and checkpoints, and what more evaluations add to an MLP."""
    predicted = _predicted(MEDIUM)
    for launcher, most, key in (("ray", 30, "memory_node"), ("sim", 15, "memory_sim")):
        with tempfile.TemporaryDirectory(dir=data.parent) as output:
            peak = peak_bytes([*MEDIUM, f"launcher={launcher}", f"output={output}", "name=run"])
            size = 4 * json.loads(Path(output, "run", "run.json").read_text())["parameters"]
        what = f"{launcher}: peak memory, GPT of 32 million parameters"
        yield Line(what, peak / size, "copies", f"<= {most}", f"{peak / 1e9:.2f} GB; DiLoCo, 2 workers, checkpoints")
        detail = f"{predicted[key] / 1e9:.2f} GB predicted"
        yield Line(f"{launcher}: error of predict --memory", abs(predicted[key] / peak - 1), "ratio", "<= 0.2", detail)
    common = [*THESIS, f"dataset.file={data}", f"output={data.parent / 'points'}"]
    few, many = (peak_bytes([*common, f"evaluate.points={points}"]) for points in (4, 40))
    what = "ray: peak memory with 40 evaluations over 4, thesis MLP"
    yield Line(what, many / few, "ratio", "<= 1.05", f"{many / 1e9:.2f} over {few / 1e9:.2f} GB")


def large_model(data: Path) -> Iterator[Line]:
    """Measure a GPT of 126 million parameters that is killed after its first checkpoint, and resumed."""
    with tempfile.TemporaryDirectory(dir=data.parent) as output:
        words, folder = [*LARGE, f"output={output}", "name=run"], Path(output, "run")
        first = peak_bytes(words, until=lambda: any(folder.glob("checkpoints/*.json")))
        second = peak_bytes(words)
        (resumed,) = json.loads((folder / "run.json").read_text())["resumed"]
    detail = f"{first / 1e9:.1f} GB until a checkpoint, {second / 1e9:.1f} GB resumed after update {resumed['update']}"
    yield Line("ray: peak memory, GPT of 126 million parameters", max(first, second) / 1e9, "GB", "<= 14", detail)


def peak_bytes(overrides: Sequence[str], until: Callable[[], bool] = lambda: False) -> int:
    """Return the peak sum of the proportional set sizes of a run's processes; it is killed once `until` holds."""
    print("distopt run", *overrides, file=sys.stderr, flush=True)
    driver, peak = psutil.Popen([sys.executable, "-m", "distopt", "run", *overrides], stdout=sys.stderr), 0
    while driver.poll() is None:
        with suppress(psutil.Error):  # one has just ended
            family = [driver, *driver.children(recursive=True)]
            peak = max(peak, sum(each.memory_full_info().pss for each in family))
            if until():
                driver.kill()
                psutil.wait_procs(family, timeout=30)
                return peak
        time.sleep(0.2)
    if driver.returncode:
        raise SystemExit(f"distopt run {' '.join(overrides)} failed")
    return peak


def _predicted(overrides: Sequence[str]) -> dict[str, int]:
    command = [sys.executable, "-m", "distopt", "predict", *overrides, "--memory", "--format", "json"]
    return dict(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout))
