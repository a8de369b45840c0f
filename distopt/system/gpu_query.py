"""A program that prints as JSON the GPUs on which a framework computes, or why there are none; `gpus.ask` runs it."""

import json
import logging
import sys


class Complaints(logging.Handler):
    """Keeps what is logged, since JAX only logs the failure of a plugin, and goes on without it."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.texts: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record's error, or else its message."""
        self.texts.append(str(record.exc_info[1]) if record.exc_info else record.getMessage())


def list_jax_gpus(usable: float) -> list[tuple[str, int | None]]:
    """Return the kind of each GPU, and the bytes that JAX may use; it has its share from the environment."""
    import jax

    del usable
    return [(each.device_kind, (each.memory_stats() or {}).get("bytes_limit")) for each in jax.devices("cuda")]


def list_torch_gpus(usable: float) -> list[tuple[str, int | None]]:
    """Return the kind of each GPU, and a share of its bytes."""
    import torch

    torch.cuda.init()
    indices = range(torch.cuda.device_count())
    for index in indices:  # a build may have no kernels for a card that it lists
        torch.ones(1, device=f"cuda:{index}").item()
    return [(each.name, int(usable * each.total_memory)) for each in map(torch.cuda.get_device_properties, indices)]


def main(framework: str, usable: str) -> None:
    """Print the answer as the last line."""
    logging.getLogger().addHandler(complaints := Complaints())
    logging.captureWarnings(True)
    try:
        answer = {"JAX": list_jax_gpus, "PyTorch": list_torch_gpus}[framework](float(usable)), ""
    except Exception as error:  # drivers and their libraries fail in many ways
        answer = [], " ".join("; ".join([*complaints.texts, str(error)]).split())
    print(f"\n{json.dumps(answer)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
