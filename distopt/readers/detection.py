"""The reader, and the model, that suit a file which is given without `dataset=`."""

from pathlib import Path

from distopt.datasets.cells import SAMPLED
from distopt.datasets.spec import InputFile, resolve_data
from distopt.errors import DataError
from distopt.readers.language import instructions
from distopt.readers.language.tokens import has_llmc_header
from distopt.readers.tabular import formats, ratings
from distopt.readers.tabular.dialect import detect
from distopt.readers.tabular.frames import head
from distopt.readers.tabular.options import TableOptions
from distopt.readers.tabular.roles import documents_in, has_classes, is_labelled
from distopt.system.files.image_folders import is_image_folder
from distopt.system.files.untrusted import BROKEN, reason

TABULAR = (".csv", ".tsv", ".data", ".tab", ".arff")


def suiting(file: str, labelled: bool = False, tabular: bool = False) -> tuple[str, str | None]:
    """Return the choice of `dataset`, and that of `model` if the default one cannot take the data.

    Args:
        file: a path or a pattern.
        labelled: whether a setting names a label.
        tabular: whether a setting is given that only tables have.

    Raises:
        DataError: the file cannot be read, or has a format without a reader.
    """
    try:
        if is_image_folder(Path(file).expanduser()):
            return "images", None
        path = formats.sources(file)[0]
        form = formats.require(path, *formats.TABLES, "npz", "svmlight", "npy", "binary", "text")
    except BROKEN as error:
        raise DataError(f"dataset.file={file}: cannot be read ({reason(error)})") from None
    if form in ("npy", "binary"):
        return "tokens", "gpt"
    if form in ("npz", "svmlight"):
        return form, None
    if form == "text" and not (
        tabular or {*TABULAR} & {suffix.lower() for suffix in path.suffixes} or _delimited(file)
    ):
        return "text", "gpt"
    spec = resolve_data({"name": "csv" if form == "text" else form, "file": file})
    try:
        frame = head(spec.file, spec.options)
    except DataError:  # its reader tells why, unless the settings that are given help
        return spec.name, None
    if labelled or is_labelled(frame, spec.options):
        return spec.name, None
    if ratings.recognized(frame):
        return "ratings", "factorisation"
    if documents_in(frame, spec.file, spec.options):
        return spec.name, "gpt"
    fields = instructions.fields_of(frame, spec, ambiguous=False)
    classified = fields and (answer := frame.find(fields[-1])) in frame.table and has_classes(frame.table[answer])
    return spec.name, "hf" if fields and not classified else None


def is_fallback(file: str, reader: str) -> bool:
    """Return whether `suiting` chose a reader only because no other one matched: any file is text or tokens."""
    if reader == "tokens":
        return not has_llmc_header(formats.sources(file)[0])
    return reader == "text"


def _delimited(file: str) -> bool:
    """Return whether a text is a table. Prose, too, may have equally many commas or spaces in its lines."""
    try:
        found = detect(formats.sources(file)[0], TableOptions())
    except BROKEN:
        return False
    if found.arff or len(found.names) < 2 or found.regular <= 0.8:
        return found.arff
    try:
        frame = head(InputFile("file", file, "csv"), TableOptions())
        frame.require_sound(frame.faults)
    except DataError:  # a damaged table, of which its reader tells
        return found.sep != " " and len(found.names) > 2 and found.regular > 0.95
    if found.sep not in (" ", ",") or 2 * len(frame.texts) <= len(found.names) or is_labelled(frame, TableOptions()):
        return True
    table = frame.table.head(SAMPLED)
    phrases = sum(table[name].astype(str).str.count(" ").mean() > 2 for name in frame.texts)
    classes = sum(has_classes(table[name]) for name in table)
    if found.sep == ",":
        return classes > 0 and 2 * phrases <= len(found.names)
    sentences = table.iloc[:, -1].astype(str).str.contains(r"\w[.!?]$").mean() > 0.5
    return 2 * classes > len(found.names) and not sentences and found.header
