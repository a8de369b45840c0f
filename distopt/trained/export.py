"""A saved model as a safetensors file, with its settings and preprocessing as metadata."""

import json
import os
from pathlib import Path
from pkgutil import resolve_name

import numpy as np
from safetensors import safe_open
from safetensors.numpy import save

from distopt.errors import ResultsError
from distopt.system.files.atomic import write_atomically
from distopt.trained import folders
from distopt.trained.gpt2 import export_gpt2
from distopt.trained.metadata import USAGE, describe_export
from distopt.trained.saved import Saved
from distopt.training.pipeline.statistics import STATE
from distopt.training.plan.weights import of_state, restore_infinities
from distopt.trees import named

FILE = "model.safetensors"


def export(
    saved: Saved,
    path: str | Path | None,
    *,
    average: bool,
    member: int | None,
    adapter: bool = False,
    gpt2: bool = False,
) -> Path:
    """See `TrainedRun.export`."""
    run = saved.run
    if adapter and not (run.config["model"]["name"] == "hf" and run.config["model"]["lora"]["rank"]):
        raise ResultsError(f"{run.folder}: has no adapter; leave out --adapter, or train model=hf with model.lora.rank")
    if gpt2 and run.config["model"]["name"] != "gpt":
        raise ResultsError(f"{run.folder}: only model=gpt can be exported as GPT-2; leave out --gpt2")
    if average and not saved.average:
        raise ResultsError(f"{run.folder}: has no average of the center; train with evaluate.average=ema")
    if average and member is not None:
        raise ResultsError(f"member={member}: the averages of an ensemble are exported together; leave it out")
    params = saved.average if average else saved.params
    state = saved.state_at(params) if average and saved.state else saved.state
    arrays = params | {f"{STATE}{name}": array for name, array in state.items()}
    if member is not None:
        arrays = _member(saved, member)
    if (gpt2 or run.info.get("converted")) and saved.members and member is None:
        raise ResultsError(f"{run.folder}: is an ensemble, and PyTorch loads one model; choose it with --member")
    if gpt2:
        return export_gpt2(saved, arrays, path)
    if run.info.get("converted"):
        arrays = resolve_name("distopt.pytorch.state_dict:collect_state_dict")(saved, arrays)
    if run.config["model"]["name"] == "hf":
        folder: Path = resolve_name("distopt.pytorch.hf.export_run:export")(saved, arrays, path, adapter=adapter)
        return folder
    return _written(saved, arrays, path)


def usage_of(path: Path) -> str | None:
    """Return the lines of Python with which an export predicts from raw samples, if it has them."""
    if path.is_dir():
        metadata: dict[str, str] = json.loads((path / folders.METADATA).read_bytes())
    else:
        with safe_open(path, "numpy") as file:
            metadata = file.metadata()
    return metadata.get(USAGE)


def _written(saved: Saved, arrays: dict[str, np.ndarray], path: str | Path | None) -> Path:
    run = saved.run
    target = Path(run.folder if path is None else path).expanduser()
    if target.is_dir() or str(path).endswith(os.sep):
        target /= FILE
    if target.suffix != Path(FILE).suffix:  # nor can it then replace a run's own files
        raise ResultsError(f"{target}: is no folder, and a file needs the suffix .safetensors")
    metadata = describe_export(saved)
    target.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(target, save({name: np.asarray(a, order="C") for name, a in arrays.items()}, metadata))
    return target


def _member(saved: Saved, member: int) -> dict[str, np.ndarray]:
    """Return the arrays of one member of an ensemble."""
    if saved.members is None:
        raise ResultsError(f"member={member}: {saved.run.folder} is no ensemble; leave it out")
    if not 0 <= member < saved.members:
        raise ResultsError(f"member={member}: {saved.run.folder} has the members 0 to {saved.members - 1}")
    params, state = saved.values
    arrays = named(params) | of_state(state)
    return restore_infinities({name: np.asarray(array[member]) for name, array in arrays.items()})
