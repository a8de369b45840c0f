"""A fine-tuned Hugging Face model as a folder for `from_pretrained`."""

import json
from collections.abc import Mapping
from pathlib import Path

import numpy as np
from safetensors.numpy import save_file

from distopt.pytorch.hf import jobs
from distopt.pytorch.hf.layout import LOADING, WEIGHTS
from distopt.trained.folders import METADATA, choose_folder, filling
from distopt.trained.metadata import USAGE, describe_export
from distopt.trained.saved import Saved


def export(saved: Saved, arrays: Mapping[str, np.ndarray], path: str | Path | None, *, adapter: bool) -> Path:
    """Write the model with these arrays of its `state_dict`, or its LoRA adapter alone; return the folder."""
    settings = saved.config["model"]
    target = choose_folder(saved, path, adapter=adapter)
    labels = None if saved.classes is None else [*map(str, saved.classes)]
    with filling(target) as folder:
        save_file(dict(arrays), Path(folder, WEIGHTS))
        arguments = {"shape": saved.shape, "classes": saved.run.info["classes"], "kind": saved.kind, "labels": labels}
        jobs.run("export", settings, folder, arguments | {"template": saved.chat_template, "adapter": adapter})
        metadata = describe_export(saved)
        if adapter:
            lines = Path(folder, LOADING).read_text(encoding="utf-8"), metadata.get(USAGE)
            metadata[USAGE] = "\n".join(filter(None, ("# folder: the path of this adapter", *lines)))
            Path(folder, LOADING).unlink()
        Path(folder, METADATA).write_text(json.dumps(metadata, indent=2), encoding="utf-8")
    return target
