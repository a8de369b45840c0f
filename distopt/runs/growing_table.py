"""A table that grows while a run goes on, and can be read at any moment."""

import errno
import os
import shutil
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from distopt.system.files.atomic import write_atomically
from distopt.system.files.untrusted import BROKEN, is_access_failure, need, regular

SMALL = 10_000  # rows of a table that fits anyway: to ask how much memory is free takes longer than reading it
FLUSH_S = 0.5  # a record batch per row would cost more than the row


class Stream:
    """A table that grows: an Arrow stream while the run goes on, Parquet once it is closed.

    Rows that cannot be written stay in memory, and the next flush tries them again.
    """

    def __init__(self, path: Path, first_columns: list[str]) -> None:
        self.count = 0  # rows so far, those in memory included
        self._path = path
        self._first = first_columns
        self._schema: pa.Schema | None = None
        self._size = 0  # bytes of the file that hold complete batches
        self._rows: list[dict[str, Any]] = []
        self._unwritten = bytearray()  # the batches that follow those bytes
        self._replacement: list[dict[str, Any]] = []  # of the last rows
        self._flushed = time.monotonic()

    def append(self, rows: Sequence[dict[str, Any]]) -> None:
        """Append rows in memory."""
        self._rows += rows
        self.count += len(rows)

    def replace_last(self, rows: Sequence[dict[str, Any]]) -> None:
        """Put rows in the place of as many last ones, which no others follow. The next flush writes them."""
        self._replacement = [*rows]

    def flush_if_due(self) -> None:
        """Write the rows in memory, if the last flush was `FLUSH_S` seconds ago."""
        if time.monotonic() - self._flushed >= FLUSH_S:
            self._flush()

    def move(self, folder: Path) -> None:
        """Continue in another folder, with a copy of the rows in this one if they can be read."""
        source, self._path = self._path, folder / self._path.name
        with suppress(OSError):  # if it is closed
            shutil.copyfile(source.with_suffix(".parquet"), self._path.with_suffix(".parquet"))
        try:
            shutil.copyfile(source, self._path)
            if self._path.stat().st_size >= self._size:
                return
        except OSError:
            pass
        if self._size and self._schema:
            self._unwritten[:0] = _serialize(self._schema)
        self._size = 0

    def sync(self) -> None:
        """Write all rows to the disk."""
        self._flush()
        if self._size:
            with self._path.open("ab") as file:
                os.fsync(file.fileno())

    def cut(self, count: int) -> pa.Table | None:
        """Remove all rows but the first `count`, also those of an earlier process; new rows follow these.

        Returns:
            The removed rows; None if there never was a row.
        """
        self._flush()
        table = read_table(self._path)
        self.count = 0 if table is None else min(count, table.num_rows)
        if table is not None and self.count:
            content = _serialize(table.schema, *table[: self.count].to_batches())
            write_atomically(self._path, content)
            self._schema = table.schema
            self._size = len(content)
        else:
            self._path.unlink(missing_ok=True)
            self._size = 0
        self._path.with_suffix(".parquet").unlink(missing_ok=True)
        return None if table is None else table[self.count :]

    def _flush(self) -> None:
        self._flushed = time.monotonic()
        self._write_rows()
        if self._replacement:
            self._write_replacement()

    def _write_replacement(self) -> None:
        """Change the file in one step, since checkpoints count its rows."""
        table = _read_stream(self._path)
        if table is None:
            raise OSError(errno.EIO, "It has lost rows", str(self._path))
        kept = table[: table.num_rows - len(self._replacement)].to_batches()
        content = _serialize(table.schema, *kept, pa.RecordBatch.from_pylist(self._replacement, schema=table.schema))
        write_atomically(self._path, content)
        self._size = len(content)
        self._replacement = []

    def _write_rows(self) -> None:
        if self._rows:
            self._serialize_rows()
        if not self._unwritten:
            return
        try:
            self._append_unwritten()
        except OSError as error:
            with suppress(OSError):
                if self._path.stat().st_size > self._size:
                    os.truncate(self._path, self._size)  # half a batch takes room
            raise OSError(error.errno, error.strerror, str(self._path)) from None
        self._size += len(self._unwritten)
        self._unwritten = bytearray()

    def _serialize_rows(self) -> None:
        if not self._size and not self._unwritten:  # the first rows decide the columns
            first = self._rows[0]
            names = [*self._first, *sorted(name for name in first if name not in self._first)]
            self._schema = pa.schema([(name, _kind(first[name])) for name in names])
            self._unwritten += _serialize(self._schema)
        self._unwritten += _serialize(pa.RecordBatch.from_pylist(self._rows, schema=self._schema))
        self._rows = []

    def _append_unwritten(self) -> None:
        if self._size and (size := self._path.stat().st_size) != self._size:
            if size < self._size:
                raise OSError(errno.EIO, "It has lost rows")
            os.truncate(self._path, self._size)  # half a batch would hide all later ones
        with self._path.open("ab" if self._size else "wb") as file:
            file.write(self._unwritten)

    def close(self) -> None:
        """Turn the stream into a Parquet file; without a single row there is no file."""
        self._flush()
        if not self._size:
            return
        partial = self._path.with_suffix(".parquet.partial")
        try:
            with pa.OSFile(str(self._path), "rb") as source:
                stream = pa.ipc.open_stream(source)
                with pq.ParquetWriter(partial, stream.schema) as writer:
                    for batch in _large(stream):
                        writer.write_table(batch)
            partial.replace(self._path.with_suffix(".parquet"))
        finally:
            partial.unlink(missing_ok=True)
        self._path.unlink()
        self._size = 0


def _serialize(*messages: pa.Schema | pa.RecordBatch) -> bytes:
    """Return a part of an Arrow stream, which begins with its schema."""
    return b"".join(message.serialize() for message in messages)


def read_table(path: Path) -> pa.Table | None:
    """Return the rows of a table by the path of its stream, closed or not; None if there never was one.

    Raises one of `distopt.system.files.untrusted.BROKEN` if a closed table is damaged.
    """
    parquet = path.with_suffix(".parquet")
    if parquet.is_file():
        with pq.ParquetFile(regular(parquet)) as file:
            if (rows := file.metadata.num_rows) > SMALL:
                need(rows * len(file.schema_arrow) * 16, f"{parquet.name} ({rows:,} rows)")
            return file.read(use_threads=False)  # tables are small: starting threads takes longer than reading one
    return _read_stream(path)


def _read_stream(path: Path) -> pa.Table | None:
    """Read an Arrow stream up to its last complete batch: its writer may be at work, or may have been killed."""
    batches: list[pa.RecordBatch] = []
    if path.is_file():
        with path.open("rb") as file:
            try:
                for batch in pa.ipc.open_stream(file):
                    batches.append(batch)
            except (*BROKEN, pa.ArrowException) as error:
                if is_access_failure(error):  # a resume would delete the later rows, and their checkpoints
                    raise
    return pa.Table.from_batches(batches) if batches else None


def _large(stream: Any, rows: int = 100_000) -> Any:
    """Collect a stream's small batches into tables of about `rows` rows: one row group each."""
    batches: list[pa.RecordBatch] = []
    count = 0
    for batch in stream:
        batches.append(batch)
        count += batch.num_rows
        if count >= rows:
            yield pa.Table.from_batches(batches).combine_chunks()
            batches, count = [], 0
    if batches:
        yield pa.Table.from_batches(batches).combine_chunks()


def _kind(value: Any) -> pa.DataType:
    return pa.string() if isinstance(value, str) else pa.int64() if isinstance(value, int) else pa.float64()
