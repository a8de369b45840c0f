"""Which format a file of data has, by its content. All functions raise one of `untrusted.BROKEN`."""

import re
import zipfile
from itertools import filterfalse, islice
from pathlib import Path

from distopt.readers.tabular.columns import PARTS, STATE
from distopt.readers.tabular.jsonl import COMMENTS
from distopt.system.files import text
from distopt.system.files.shards import files_of

MAGIC = {
    b"PAR1": "parquet",
    b"ARROW1": "arrow",
    b"\xff\xff\xff\xff": "arrow",
    b"\x93NUMPY": "npy",
    b"\xd0\xcf\x11\xe0": "workbook",
    b"\x89HDF": "hdf5",
    b"SQLite format 3": "sqlite",
    **dict.fromkeys((b"<stata_dta>", b"$FL2@", b"$FL3@", b"RDX2\n", b"RDX3\n", b"MATLAB 5", b"MATLAB 7"), "statistics"),
    **dict.fromkeys((b"X\n\0\0\0\2", b"X\n\0\0\0\3", b"HEADER RECORD*", bytes(12) + b"\xc2\xea\x81\x60"), "statistics"),
}
TABLES = ("parquet", "arrow", "jsonl")  # formats with named columns, besides delimited text
#: what to do with a format that is given to another reader
REMEDIES = {
    **{name: f"is in the format {name}; set dataset={name}" for name in (*TABLES, "npz", "svmlight")},
    "npy": "is one NumPy array; set dataset=tokens, or save features and labels with numpy.savez",
    "workbook": "is a spreadsheet; save its sheet as CSV",
    "tar": "is a tar archive; unpack it",
    "hdf5": "is HDF5; save its arrays with numpy.savez",
    "sqlite": "is a database; save its table as CSV or Parquet",
    "statistics": "is a file of R, MATLAB, SAS, SPSS or Stata; save its table as CSV or Parquet",
    "pickle": "is a pickle, which can run code and is never read; save its content as Parquet, .npz or .npy",
    "binary": "is no text; for tokens set dataset=tokens",
    "text": "is text; set dataset=csv for a table, or dataset=text",
}
_JSON = re.compile(r'\s*(\[\s*)?\{\s*"[^"\n]*"\s*:')
_SPARSE = re.compile(r"[ \t]{0,8}[-+\d.,eE]*(?:(?<=,) +[-+\d.,eE]+)*(\s+qid:\d+)?(\s+\d+:[-+\w.]+)+\s*(#.*)?")
_BARE_LABEL = re.compile(r"\s*[-+]?\.?\d[-+\d.eE]*(, *[-+\d.eE]+)*(\s+qid:\d+)?\s*(#.*)?")


def sources(name: str) -> list[Path]:
    """Return the files that a setting names; a folder that `save_to_disk` wrote counts as one."""
    path = Path(name).expanduser()
    return [path] if (path / STATE).is_file() or (path / PARTS).is_file() else files_of(name)


def format_of(path: Path) -> str:
    """Return a key of `REMEDIES`."""
    if path.is_dir():
        return "arrow"
    if found := _archive(path):
        return found
    head = text.head(path)
    if found := next((name for magic, name in MAGIC.items() if head.startswith(magic)), None):
        return found
    if path.suffix.lower() == ".dta" and re.match(rb"[n-s][\x01\x02]\x01", head):
        return "statistics"
    if head[257:262] == b"ustar":
        return "tar"
    if re.match(rb"\x80[\x04\x05]\x95|\x80[\x02\x03][c\]}(]", head):
        return "pickle"
    if (encoding := text.encoding(path)) is None:
        return "binary"
    start = head.decode(encoding, "ignore").removeprefix("\ufeff")
    lines = [line for line in start.splitlines()[:-1] or [start] if line.strip() and not line.startswith(COMMENTS)]
    if _JSON.match("\n".join(lines[:3])):
        return "jsonl"
    return "svmlight" if _is_svmlight(lines) else "text"


def require(path: Path, *wanted: str) -> str:
    """Return a file's format; raise ValueError with the remedy unless it is one of these."""
    if (found := format_of(path)) not in wanted:
        raise ValueError(f"{path.name} {REMEDIES[found]}")
    return found


def _is_svmlight(lines: list[str]) -> bool:
    """Return whether most lines have sparse features. A label alone is a valid sample, but proves nothing."""
    examined = list(islice(filterfalse(_BARE_LABEL.fullmatch, lines), 100))
    return 2 * sum(bool(_SPARSE.fullmatch(line)) for line in examined) > len(examined)


def _archive(path: Path) -> str | None:
    with path.open("rb") as file:
        if file.read(4) != b"PK\x03\x04":
            return None
    with zipfile.ZipFile(path) as archive:
        names = archive.namelist()
    kinds = {".npy": "npz", "workbook.xml": "workbook", "content.xml": "workbook", "data.pkl": "pickle"}
    return next((kind for end, kind in kinds.items() if any(name.endswith(end) for name in names)), None)
