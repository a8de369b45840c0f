"""Local training with an outer step in PyTorch. Workers take turns on one model, as in PyTorch's simulators."""

import copy
import math
import time
from collections.abc import Callable
from typing import Any

import numpy as np
import torch
from torch.nn import functional

from scripts.bench.gpu import torch_models
from scripts.bench.gpu.workloads import IMAGES, Images, Text, Workload

DEVICE = "cuda" if torch.cuda.is_available() else "cpu"
Draw = Callable[[], tuple[Any, Any]]  # returns the inputs and targets of a micro-batch


class Trainer:
    """The model, optimizers and data of a workload; `mode` is that of `torch.compile`, or None."""

    def __init__(self, work: Workload, mode: str | None) -> None:
        torch.set_float32_matmul_precision("high")
        torch.backends.cudnn.benchmark = True
        self._window = work.window
        self._is_text = isinstance(work, Text)
        self._model: Any
        self._inner: list[Any]
        if isinstance(work, Text):
            self._model = torch_models.GPT(work.vocabulary, work.context, work.width, work.layers, work.heads)
            self._draw, self._parts = _make_token_draw(work), work.batch // work.micro
        else:
            self._model = torch_models.ResNet(work.width, work.blocks, work.stages)
            self._draw, self._parts = _make_image_draw(work), 1
        self._weights = list(self._model.to(DEVICE).parameters())
        self._center = copy.deepcopy(self._weights)
        if self._is_text:
            self._outer = torch.optim.SGD(self._center, 0.7, 0.9, nesterov=True)
            self._inner = [torch.optim.AdamW(self._weights, 6e-4, (0.9, 0.95), fused=True) for _ in range(work.workers)]
        else:
            self._outer = torch.optim.SGD(self._center, 1)
            self._inner = [torch.optim.SGD(self._weights, 0.05) for _ in range(work.workers)]
        self._loss = torch.compile(self._compute_loss, mode=mode) if mode else self._compute_loss

    def _compute_loss(self, x: Any, y: Any) -> Any:
        with torch.autocast(DEVICE, torch.bfloat16, enabled=self._is_text):
            return functional.cross_entropy(self._model(x).flatten(0, -2), y.flatten())

    def _take_step(self, optimizer: Any) -> Any:
        optimizer.zero_grad()
        for _ in range(self._parts):
            loss = self._loss(*self._draw())
            (loss / self._parts).backward()
        if self._is_text:
            torch.nn.utils.clip_grad_norm_(self._weights, 1.0)
        optimizer.step()
        return loss

    def train(self, rounds: int) -> tuple[float, dict[str, Any]]:
        """Return the seconds that so many rounds take, and the last loss."""
        began = time.perf_counter()
        for _ in range(rounds):
            change = [torch.zeros_like(array) for array in self._center]
            for optimizer in self._inner:
                with torch.no_grad():
                    torch._foreach_copy_(self._weights, self._center)
                for _ in range(self._window):
                    loss = self._take_step(optimizer)
                with torch.no_grad():
                    delta = torch._foreach_sub(self._center, self._weights)
                    torch._foreach_add_(change, delta, alpha=1 / len(self._inner))
            for array, gradient in zip(self._center, change, strict=True):
                array.grad = gradient
            self._outer.step()
        last_loss = loss.item()  # waits for the device
        assert math.isfinite(last_loss)
        return time.perf_counter() - began, {"loss": last_loss, "torch": torch.__version__}


def _make_token_draw(work: Text) -> Draw:
    tokens = np.load(work.file) if work.file.endswith("npy") else np.fromfile(work.file, "<u2", offset=1024)
    blocks = torch.from_numpy(tokens.astype(np.int64)).to(DEVICE).unfold(0, work.context + 1, work.context)

    def draw() -> tuple[Any, Any]:
        chosen = blocks[torch.randint(len(blocks), (work.micro,), device=DEVICE)]
        return chosen[:, :-1].contiguous(), chosen[:, 1:].contiguous()

    return draw


def _make_image_draw(work: Images) -> Draw:
    images, labels = (torch.from_numpy(np.load(IMAGES)[name]).to(DEVICE) for name in ("train_x", "train_y"))

    def draw() -> tuple[Any, Any]:
        chosen = torch.randint(len(labels), (work.batch,), device=DEVICE)
        return images[chosen].permute(0, 3, 1, 2) / 255, labels[chosen]

    return draw
