"""Writes a figure in each of the chosen formats."""

from functools import partial
from pathlib import Path

from matplotlib.figure import Figure

from distopt.report.figures.options import current
from distopt.system.files.rescue import retry_in_output

UNDATED = {".svg": {"Date": None}, ".pdf": {"CreationDate": None}}


def save(figure: Figure, folder: Path, name: str) -> list[Path]:
    """Write the figure in each format without a date, so that equal figures are equal files."""
    retry_in_output(folder, partial(folder.mkdir, parents=True, exist_ok=True))
    paths = [folder / f"{name}.{format}" for format in current().formats]
    for path in paths:
        retry_in_output(folder, partial(figure.savefig, path, metadata=UNDATED.get(path.suffix)))
        figure.set_layout_engine(None)  # the layout of the first file is kept, which halves the time
    return paths
