"""What is trained, and the made-up data for it."""

from pathlib import Path
from typing import NamedTuple

import numpy as np

SHARD, SMALL_TEXT, IMAGES = "data/zipf_train_000000.bin", "data/small.npy", "data/images.npz"
SMALL_VOCABULARY = 8192


class Text(NamedTuple):
    """A GPT in bfloat16, trained by DiLoCo with AdamW."""

    file: str
    vocabulary: int
    context: int
    width: int
    layers: int
    heads: int
    batch: int
    micro: int
    workers: int
    window: int
    rounds: int


class Images(NamedTuple):
    """A ResNet with group normalization, trained by FedAvg on 100 clients."""

    width: int
    blocks: int
    stages: int
    batch: int = 32
    workers: int = 10  # the clients of a round
    window: int = 15
    rounds: int = 8


Workload = Text | Images
WORKLOADS: dict[str, Workload] = {
    "gpt2": Text(SHARD, 50304, 1024, 768, 12, 12, batch=64, micro=16, workers=1, window=8, rounds=2),
    "gpt2x8": Text(SHARD, 50304, 1024, 768, 12, 12, batch=16, micro=16, workers=8, window=5, rounds=2),
    "small": Text(SMALL_TEXT, SMALL_VOCABULARY, 256, 256, 4, 4, batch=16, micro=16, workers=8, window=20, rounds=8),
    "resnet20": Images(16, 3, 3),
    "resnet18": Images(64, 2, 4, rounds=4),
    "tiny_text": Text(SMALL_TEXT, SMALL_VOCABULARY, 16, 32, 1, 2, batch=4, micro=2, workers=2, window=2, rounds=2),
    "tiny_images": Images(8, 1, 1, batch=4, window=2, rounds=2),
}


def write_inputs(tokens: int = 20_000_000, images: int = 50_000) -> None:
    """Write the files into `data/`, unless that folder exists."""
    if Path("data").exists():
        return
    Path("data").mkdir()
    generator = np.random.default_rng(0)
    odds = 1 / np.arange(1, 50_258)  # Zipf's law: frequent tokens collide in the embedding's gradient
    drawn = generator.choice(len(odds), tokens, p=odds / odds.sum()).astype("<u2")
    header = np.zeros(256, "<i4")
    header[:3] = 20240520, 1, tokens  # as llm.c writes it
    Path(SHARD).write_bytes(header.tobytes() + drawn.tobytes())
    np.save(SMALL_TEXT, drawn[: tokens // 4] % SMALL_VOCABULARY)
    labels = generator.integers(10, size=images)
    patterns = generator.integers(100, size=(10, 32, 32, 3), dtype=np.uint8)
    noise = generator.integers(156, size=(images, 32, 32, 3), dtype=np.uint8)
    np.savez(IMAGES, train_x=patterns[labels] + noise, train_y=labels)
