"""The same workloads as simulated runs of distopt."""

import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import distopt
from scripts.bench.gpu.workloads import IMAGES, Images, Text, Workload

MODELS = Path(__file__).with_name("torch_models.py")
COMMON = "launcher=sim evaluate.points=1 evaluate.min_points=1 evaluate.samples=16 checkpoint.seconds=null"
SHOWN = ("device", "vectorized", "attention_kernel", "compile_s", "peak_device_bytes")


def train(work: Workload, is_converted: bool, settings: Sequence[str], rounds: int) -> tuple[float, dict[str, Any]]:
    """Return the seconds that so many rounds take, and what the run has recorded."""
    spelled = (
        _spell_text(work, is_converted, rounds) if isinstance(work, Text) else _spell_images(work, is_converted, rounds)
    )
    sizes = f"batch_size={work.batch} optimizer.window={work.window} model.width={work.width}"
    run = distopt.run(COMMON, spelled, sizes, *settings, output=tempfile.mkdtemp(dir="."))
    assert run.finished, run.info["reason"]
    assert run.commits["steps"].sum() == rounds * work.window * work.workers
    facts = {key: run.info[key] for key in SHOWN}
    return run.info["train_s"], facts | {
        "loss": run.summary["validation_loss_final"],
        "jax": run.info["versions"]["jax"],
    }


def _spell_text(work: Text, is_converted: bool, rounds: int) -> str:
    model = f"{MODELS}:GPT" if is_converted else "gpt"
    return (
        f"optimizer=diloco workers={work.workers} steps={rounds * work.window} micro_batch_size={work.micro} "
        "local=adamw local.clip_norm=1 local.learning_rate=0.0006 "
        f"dataset=tokens dataset.file={work.file} dataset.vocabulary={work.vocabulary} dataset.context={work.context} "
        "dataset.validation_fraction=0.005 "
        f"model={model} model.layers={work.layers} model.heads={work.heads} model.precision=bf16"
    )


def _spell_images(work: Images, is_converted: bool, rounds: int) -> str:
    model = f"resnet model.blocks=[{','.join([str(work.blocks)] * work.stages)}]"
    if is_converted:
        model = f"{MODELS}:ResNet model.blocks={work.blocks} model.stages={work.stages}"
    return (
        f"optimizer=fedavg workers=100 clients.share={work.workers / 100} clients.epochs=null stop.updates={rounds} "
        f"local.learning_rate=0.05 dataset=npz dataset.file={IMAGES} dataset.validation_fraction=0.02 model={model}"
    )
