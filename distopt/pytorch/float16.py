"""Notices when a module trains in float16, which needs the loss scaling that no worker does."""

from typing import Any

import torch
from torch.overrides import TorchFunctionMode

NO_LOSS_SCALING = (
    "it computes in float16, and there is no loss scaling (GradScaler), so small gradients underflow to 0; give "
    "torch.autocast dtype=torch.bfloat16 or leave it out"
)


class Float16Watch(TorchFunctionMode):
    """Watches the calls of a block; `faults` has one entry once a gradient would pass through float16."""

    def __init__(self) -> None:
        super().__init__()
        self.faults: list[str] = []

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = func(*args, **(kwargs or {}))
        if isinstance(result, torch.Tensor) and result.dtype == torch.float16 and result.grad_fn is not None:
            self.faults = [NO_LOSS_SCALING]
        return result
