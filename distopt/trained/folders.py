"""The folder of an export that `from_pretrained` loads."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from distopt.errors import ResultsError
from distopt.system.files import hub
from distopt.trained.saved import Saved

FOLDER, ADAPTER = "huggingface", "adapter"  # in the run's folder
METADATA = "distopt.json"  # in an export


def choose_folder(saved: Saved, path: str | Path | None, *, adapter: bool) -> Path:
    """Return the folder of an export; raises ResultsError if `from_pretrained` could not use it."""
    settings = saved.config["model"]
    target = Path(saved.run.folder / (ADAPTER if adapter else FOLDER) if path is None else path).expanduser()
    if target.is_file() or target.suffix == ".safetensors":
        raise ResultsError(f"{target}: a Hugging Face model is a folder; give one")
    if "id" in settings and hub.is_folder(settings) and target.resolve() == Path(settings["id"]):
        raise ResultsError(f"{target}: is the pretrained model, which the run still needs; give another folder")
    if (target / ("config.json" if adapter else "adapter_config.json")).exists():
        other = "a whole model" if adapter else "an adapter"
        raise ResultsError(f"{target}: holds {other}, and transformers would load both; give another folder")
    return target


@contextmanager
def filling(target: Path) -> Iterator[Path]:
    """Yield a temporary folder, whose files move to the target once all are written, among them `METADATA`."""
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target, prefix=".partial-") as name:
        yield Path(name)
        mode = Path(name, METADATA).stat().st_mode
        for file in Path(name).iterdir():
            file.chmod(mode)  # safetensors lets only the owner read its files
            file.replace(target / file.name)
