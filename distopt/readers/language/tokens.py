"""Texts that were made tokens elsewhere: the binary files of nanoGPT and of llm.c, and NumPy's, mapped into memory."""

import io
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.lib import format as npy

from distopt.datasets.language.streams import Stream, cut_blocks
from distopt.datasets.mapped import Chained, Mapped, Rowed, list_mapped
from distopt.datasets.notes import Notes
from distopt.datasets.pretrained import Pretrained
from distopt.datasets.raw import RawSamples
from distopt.datasets.spec import DataSpec, InputFile
from distopt.errors import DataError, listed
from distopt.readers.joined import joined
from distopt.readers.tabular import formats
from distopt.schema.spelling import spell_remedy
from distopt.system.files import digest, text
from distopt.system.files.scans import Scan, scan_files
from distopt.system.files.shards import files_of
from distopt.system.files.untrusted import packing

HEADER = 256  # int32 numbers before the tokens of llm.c: the format, its version, the number of tokens, zeros
FORMATS: dict[int, tuple[int, np.dtype]] = {  # of llm.c: the version, and the type of tokens
    20240520: (1, np.dtype("<u2")),
    20240801: (7, np.dtype("<u4")),
}
MEGATRON_INDEX = b"MMIDIDX\0\0"  # begins the .idx beside each .bin, which holds the positions of documents
SHARD = re.compile(r"^\.bin$|\d\d|^\.\d")  # the suffix of a file of tokens, or of a numbered part
MOST = 2**31 - 1  # tokens become int32
SAMPLE, VOCABULARY = 1 << 20, 1 << 21  # bytes by which the width of tokens is judged; tokens that a tokenizer may have


class Options(NamedTuple):
    """See `conf/dataset/tokens.yaml`."""

    dtype: str
    vocabulary: int | None


def read(spec: DataSpec[Options], pretrained: Pretrained, notes: Notes) -> RawSamples:
    """Return blocks of tokens, see `cut_blocks`; files are mapped into memory, and read where a block is needed.

    Source: A. Karpathy, nanoGPT (`data/openwebtext/prepare.py`: tokens and nothing else) and llm.c
    (`dev/data/data_common.py`: a header of 1,024 bytes, then tokens).

    Raises:
        DataError: a file is missing, is not of the size that its header or type tells, holds tokens beyond the
            vocabulary, or is too short for a block in each part.
    """
    given_dtype, given_vocabulary = spec.options
    shards = {file: _list_shards(file) for file in spec.files}
    paths = {file: _unpacked(shards[file], file, given_dtype) for file in spec.files}
    for file in spec.files:
        _require_only_tokens(shards[file], paths[file], file)
    with spec.file.reading():
        guessed_dtype = width_of(paths[spec.file][0])
    dtype = guessed_dtype if given_dtype == "auto" else given_dtype
    if dtype != guessed_dtype and not _has_header(paths[spec.file][0]):
        doubt = f"the tokens of {spec.file.path} look like {guessed_dtype}"
        notes.warn(f"dataset.dtype={dtype}: {doubt}; set dataset.dtype=auto")

    streams = []
    for file in spec.files:
        tokens = _map_shards(paths[file], dtype, file)
        largest = 0 if spec.shapes_only and given_vocabulary else _find_largest(tokens, file)
        if largest >= (limit := given_vocabulary or MOST):
            raise DataError(
                f"{file.setting}: holds the token {largest}, beyond a vocabulary of {limit:,}; set "
                "dataset.vocabulary, or dataset.dtype to the type of its tokens"
            )
        description = f"{file.path}: {len(tokens):,} tokens of {tokens.dtype}, 0 to {largest}"
        # The given vocabulary may be padded beyond that of a pretrained model, which replaces it.
        vocabulary = given_vocabulary if given_vocabulary and not pretrained.tokenizer else largest + 1
        streams.append(Stream(tokens, file.path, description, vocabulary, "tokens"))
        notes.detected[file.key] = {"dtype": tokens.dtype.name, "files": len(paths[file])}
    return cut_blocks(streams, spec, pretrained.tokenizer, notes)


def width_of(path: Path) -> str:
    """Return the type of tokens in a file without a header: wide ones have small upper halves, bytes have no halves."""
    size = path.stat().st_size
    with path.open("rb") as file:
        sample = np.frombuffer(file.read(SAMPLE), np.uint8)
    for name in ("uint64", "uint32"):
        kind = np.dtype(name).newbyteorder("<")
        if size and not size % kind.itemsize and (most := sample.view(kind).max()) < VOCABULARY:
            lower = sample.view("<u2")[:: kind.itemsize // 2].max()
            if 0 < most < 2**16 or lower >= 2**10:  # else they are 16 bits of a tiny vocabulary
                return name
    even, odd = (np.bincount(sample[first::2], minlength=256) / max(1, len(sample) / 2) for first in (0, 1))
    alike = np.abs(even - odd).sum() / 2 < 0.25 and np.count_nonzero(even + odd) < 200
    return "uint8" if size % 2 or (size and alike) else "uint16"


def _list_shards(file: InputFile) -> list[Path]:
    """Return the files of a setting, without Megatron's indices."""
    with file.reading():
        paths = files_of(file.path)
        paths = [path for path in paths if text.head(path, len(MEGATRON_INDEX)) != MEGATRON_INDEX]
    if not paths:
        raise DataError(f"{file.setting}: is Megatron's index of documents; name the .bin beside it")
    return paths


def _require_only_tokens(paths: list[Path], unpacked: list[Path], file: InputFile) -> None:
    """Raise DataError if a pattern also matches files of another type: any file passes for tokens without a header."""
    if len({path.suffix for path in paths}) == 1:
        return
    contents = dict(zip(paths, unpacked, strict=True))
    with file.reading():
        shards = [path for path in paths if any(map(SHARD.search, path.suffixes[-2:])) or _has_header(contents[path])]
        shards = shards or [path for path in paths if formats.format_of(contents[path]) == "binary"]
    if not 0 < len(shards) < len(paths):
        return
    remedy = "choose a pattern that matches only the shards"
    if len(suffixes := {path.suffix for path in shards}) == 1 and all(suffixes) and file.path.endswith("*"):
        pattern = file.path + suffixes.pop().removeprefix("." if file.path.endswith(".*") else "")
        remedy = f"set {spell_remedy(f'dataset.{file.key}', pattern)}"
    others = listed([path.name for path in paths if path not in shards], 3)
    raise DataError(
        f"{file.setting}: matches {others} besides shards such as {shards[0].name}; if these hold tokens too, give "
        f"them the suffix .bin, and otherwise {remedy}"
    )


def _unpacked(paths: list[Path], file: InputFile, dtype: str) -> list[Path]:
    """Return the files of a setting; of a compressed one, its content in the cache."""

    def content(path: Path) -> Iterator[bytes]:
        with file.reading():
            yield from text.blocks(path)

    def cached(path: Path) -> Path:
        return joined(f"unpacked\0{digest.of_file(path)}", lambda: content(path), f"dataset.{file.key}").path

    with file.reading():
        if dtype == "auto":
            formats.require(paths[0], "binary", "npy", "text")
        return [cached(path) if packing(path) else path for path in paths]


def _map_shards(paths: list[Path], dtype: str, file: InputFile) -> Rowed:
    with file.reading():
        found = [
            Mapped(path, kind, offset, (count,)) for path in paths for kind, offset, count in [_layout(path, dtype)]
        ]
    return found[0] if len(found) == 1 else Chained(found)


def _find_largest(tokens: Rowed, file: InputFile) -> int:
    scans = [
        Scan(shard.path, f"range of {shard.dtype.str}", partial(_find_range, shard.dtype), shard.offset)
        for shard in list_mapped(tokens)
    ]
    with file.reading():
        ranges = scan_files(scans, f"checking the tokens of {file.path}")
    ends = [tuple(map(int, each.split())) for each in ranges]
    if (least := min(ends)[0]) < 0:
        raise DataError(f"{file.setting}: holds the token {least}; remove padding and masked labels")
    return max(most for _, most in ends)


def _find_range(dtype: np.dtype, chunks: Iterator[bytes]) -> str:
    """Return the ends of the smallest range that holds 0 and all tokens."""
    least = most = 0
    for chunk in chunks:
        tokens = np.frombuffer(chunk, dtype)
        most = max(most, int(tokens.max()))
        if dtype.kind == "i":
            least = min(least, int(tokens.min()))
    return f"{least} {most}"


def has_llmc_header(path: Path) -> bool:
    """Return whether a file declares that it holds tokens, as those of llm.c do."""
    return int.from_bytes(text.head(path, 4), "little") in FORMATS


def _has_header(path: Path) -> bool:
    return text.head(path, len(npy.MAGIC_PREFIX)) == npy.MAGIC_PREFIX or has_llmc_header(path)


def _layout(path: Path, dtype: str) -> tuple[np.dtype, int, int]:
    """Return the type of the tokens in a file, where they begin and how many there are.

    Raises:
        ValueError: the size of the file contradicts that.
    """
    size, kind = path.stat().st_size, np.dtype(dtype).newbyteorder("<")
    if not _has_header(path):
        if size % kind.itemsize:
            raise ValueError(f"its {size:,} bytes are no whole number of tokens of dataset.dtype={dtype}")
        return kind, 0, size // kind.itemsize
    head = text.head(path)
    kind, offset, count = _of_numpy(head) if head.startswith(npy.MAGIC_PREFIX) else _of_llmc(head)
    if size != (told := offset + count * kind.itemsize) or count < 0:
        raise ValueError(f"its header announces {count:,} tokens of {kind} in {told:,} bytes, and it has {size:,}")
    return kind, offset, count


def _of_numpy(head: bytes) -> tuple[np.dtype, int, int]:
    file = io.BytesIO(head)
    read = npy.read_array_header_1_0 if npy.read_magic(file) == (1, 0) else npy.read_array_header_2_0
    shape, by_column, kind = read(file)
    if kind.kind not in "iu" or not kind.isnative or (by_column and len(shape) > 1):
        raise ValueError(f"it holds {kind}{list(shape)}; tokens are integers, row by row")
    return kind, file.tell(), int(np.prod(shape, dtype=object))


def _of_llmc(head: bytes) -> tuple[np.dtype, int, int]:
    if len(head) < 4 * HEADER:
        raise ValueError("it ends within its header")
    form, version, count = np.frombuffer(head[:12], "<i4").tolist()
    if version != FORMATS[form][0]:
        raise ValueError(f"it has version {version} of the format {form} of llm.c, known is {FORMATS[form][0]}")
    return FORMATS[form][1], 4 * HEADER, count
