"""Files from others: only regular files are opened; they never fill the memory, and no code in them runs."""

import bz2
import errno
import gzip
import io
import json
import lzma
import re
import stat
import struct
import tarfile
import tokenize
import zipfile
import zlib
from collections.abc import Callable
from compression import zstd
from pathlib import Path
from typing import IO, Any

import yaml
from rich import filesize

from distopt.schema import VERSION_KEYS
from distopt.system import secrets
from distopt.system.files import memory
from distopt.system.files.encodings import decoded

#: what readers raise if a file is missing, damaged or malicious
BROKEN = (
    *(OSError, EOFError, ValueError, TypeError, LookupError, AttributeError, ArithmeticError, AssertionError),
    *(MemoryError, RuntimeError, SyntaxError, struct.error, tokenize.TokenError, yaml.YAMLError),
    *(zipfile.BadZipFile, tarfile.TarError, zlib.error, lzma.LZMAError, zstd.ZstdError),
)
ACCESS_FAILURES = (errno.EACCES, errno.EIO, errno.EMFILE, errno.ENOMEM, errno.ESTALE, errno.ETIMEDOUT)
LONGEST = 200  # characters of a reason
LARGEST = {
    ".json": 64 << 20,
    ".yaml": 1 << 20,
    ".yml": 1 << 20,
}  # bytes; the shard sizes of a million workers take 8 MiB
DEEPEST = 100  # levels of a YAML file
MOST_VALUES = 2_000_000  # in a JSON or YAML file, with aliases expanded
CSV_ROOM = 18  # most bytes of memory per byte of text, measured with columns of single digits
BLOCK = 1 << 20  # bytes that are read at a time
PACKINGS = {
    "gzip": rb"\x1f\x8b\x08",
    "bzip2": rb"BZh[1-9](1AY&SY|\x17rE8P)",
    "xz": rb"\xfd7zXZ\0",
    "zstd": rb"\x28\xb5\x2f\xfd",
    "zip": rb"PK\x03\x04",
}
in_words = filesize.decimal  # a number of bytes with its unit


def reason(error: BaseException) -> str:
    """Return in one line why something cannot be read."""
    if isinstance(error, FileNotFoundError):
        return "no such file"
    if isinstance(error, RecursionError):
        return "nested too deeply"
    if isinstance(error, yaml.MarkedYAMLError) and error.problem_mark:
        return f"line {error.problem_mark.line + 1}: {error.problem}"
    words = (isinstance(error, OSError) and error.strerror) or str(error).strip() or type(error).__name__
    line = secrets.conceal(words).splitlines()[0]  # before a secret is cut in two
    return line if len(line) <= LONGEST else f"{line[:LONGEST]} ..."


def is_access_failure(error: BaseException) -> bool:
    """Return whether the system could not read a file, as on a network file system. That is no sign of damage."""
    return isinstance(error, OSError) and error.errno in ACCESS_FAILURES


def regular(name: str | Path) -> Path:
    """Return the path of a file; refuse folders, and pipes and devices, which may never end.

    Raises:
        OSError, RuntimeError, ValueError: no such file, or not a regular file.
    """
    path = Path(name).expanduser()
    if not stat.S_ISREG(path.stat().st_mode):
        raise OSError("it is a folder, a pipe or a device")
    return path


def need(size: int, what: str) -> None:
    """Check that enough memory is free.

    Raises:
        MemoryError: `size`, the estimated bytes needed to read `what`, is more than the free memory.
    """
    free = memory.free()
    if size > free:
        raise MemoryError(f"{what} needs {in_words(size)} of memory, {in_words(free)} are free; take fewer samples")


def unpacked(path: Path, per_byte: int = 1, limit: int | None = None) -> io.BufferedReader:
    """Open a file, unpacked if it is one of `PACKINGS`; reading fails once it is too large.

    Args:
        path: the file.
        per_byte: bytes of memory needed for each byte read.
        limit: the most bytes after unpacking, if known.
    """
    return io.BufferedReader(_Bounded(_opened(path), path.name, per_byte, limit), BLOCK)


def packing(path: Path) -> str | None:
    """Return how a file is compressed, by its first bytes."""
    with path.open("rb") as file:
        head = file.read(16)
    return next((name for name, magic in PACKINGS.items() if re.match(magic, head)), None)


def _opened(path: Path) -> Any:
    how = packing(path)
    if how == "zip":
        with zipfile.ZipFile(path) as archive:  # its file stays open for the member
            names = [name for name in archive.namelist() if not re.search(r"/$|^__MACOSX/|(^|/)\.", name)]
            if len(names) != 1:
                raise ValueError(f"it is an archive of {len(names)} files; unpack it")
            return archive.open(names[0])
    openers: dict[str | None, Callable[..., Any]] = {
        "gzip": gzip.open,
        "bzip2": bz2.open,
        "xz": lzma.open,
        "zstd": zstd.open,
        None: open,
    }
    return openers[how](path, "rb")


def unpacked_size(name: str | Path, most: float) -> int:
    """Return the bytes of a file after unpacking, if they are at most `most`, else more than that; raises `BROKEN`."""
    path, size = regular(name), 0
    if not packing(path):
        return path.stat().st_size
    with unpacked(path, 0) as file:
        while size <= most and (block := file.read(1 << 20)):
            size += len(block)
    return size


def read_text(path: Path) -> str:
    """Return the text of a JSON or YAML file, unless it is too large for one; raises one of `BROKEN`."""
    size, largest = regular(path).stat().st_size, LARGEST[path.suffix.lower()]
    if size > largest:
        raise ValueError(f"it has {in_words(size)}, such a file at most {in_words(largest)}")
    return decoded(path.read_bytes()).replace("\r\n", "\n")


def read_mapping(path: Path) -> dict[str, Any]:
    """Return the mapping in a JSON or YAML file; raises one of `BROKEN`."""
    text = read_text(path)
    content = json.loads(text) if path.suffix == ".json" else _parse_yaml(text or "{}")
    if not isinstance(content, dict) or not all(isinstance(key, str) for key in content):
        raise ValueError("it holds no settings by name")
    if "&" in text or len(text) > MOST_VALUES:  # else there are fewer values than characters
        _follow(content)
    return content


def _parse_yaml(text: str) -> Any:
    depth = 0
    for event in yaml.parse(text, Loader=yaml.CSafeLoader):  # yaml.load on deep nesting overflows the C stack
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
        if depth > DEEPEST:
            raise RecursionError
    return yaml.load(text, Loader=_Distinct)


class _Distinct(yaml.CSafeLoader):
    """A loader that refuses a repeated key, whose first value PyYAML would drop, and reads versions as text."""

    def construct_document(self, node: yaml.Node) -> Any:
        for key, value in node.value if isinstance(node, yaml.MappingNode) else ():
            if value.tag.endswith(":float") and str(key.value) in VERSION_KEYS:
                value.tag = self.DEFAULT_SCALAR_TAG
        return super().construct_document(node)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> Any:
        seen = set()
        for key in (key.value for key, _ in node.value if isinstance(key, yaml.ScalarNode)):
            if key in seen:
                raise ValueError(f"it has the key {key[:60]} twice; rename or remove one")
            seen.add(key)
        return super().construct_mapping(node, deep)


def _follow(content: Any) -> None:
    """Count values with aliases expanded: a YAML file of a kilobyte can expand to a billion values."""
    left, stack = MOST_VALUES, [content]
    while stack:
        node = stack.pop()
        children = list(node.values()) if isinstance(node, dict) else node if isinstance(node, list | tuple) else []
        stack += children
        left -= len(children)
        if left < 0:
            raise ValueError(f"its aliases expand to more than {MOST_VALUES:,} values")


class _Bounded(io.RawIOBase):
    """A stream of bytes that fails as soon as it has too many of them."""

    def __init__(self, file: IO[bytes], name: str, per_byte: int, limit: int | None) -> None:
        self._file = file
        self._name = name
        self._per_byte = per_byte
        self._limit = limit
        self._count = self._checked = 0

    def readable(self) -> bool:
        """Return True: the stream can be read."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Read the next bytes into the buffer and return their number."""
        block = self._file.read(len(buffer))
        self._count += len(block)
        if self._limit is not None and self._count > self._limit:
            raise ValueError(f"it unpacks to more than {in_words(self._limit)}")
        if self._per_byte and self._count >= self._checked:  # asking for the free memory takes longer than a small read
            need(self._count * self._per_byte, self._name)
            self._checked = self._count + BLOCK // 2
        buffer[: len(block)] = block
        return len(block)

    def restart(self) -> None:
        """Forget what was read, as it is no longer in memory."""
        self._count, self._checked = 0, BLOCK // 2

    def close(self) -> None:
        """Close the stream and its file."""
        self._file.close()
        super().close()
