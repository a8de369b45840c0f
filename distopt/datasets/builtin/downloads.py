"""Downloads a file from one of several mirrors, with progress. An interrupted download resumes."""

import hashlib
import os
import sys
import tempfile
import urllib.request
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from time import monotonic
from typing import Any, BinaryIO
from urllib.error import HTTPError
from urllib.parse import urlsplit

from distopt.errors import DataError
from distopt.system.files.untrusted import in_words
from distopt.system.terminal import say

TIMEOUT_S = 20  # without data before the next mirror is tried
REPORT_S = 15  # between two lines of progress
SLOW_RATE = 200_000  # bytes per second below which the other mirrors get their turn
BLOCK_BYTES = 2**16


class SlowMirror(Exception):
    """A mirror delivers, but another one may be much faster."""


def download_file(urls: Sequence[str], sha256: str, target: Path) -> None:
    """Fetch a file, which appears under its name only with the right hash. A slow mirror is taken up again last.

    Raises:
        DataError: no mirror could be reached or had the right file; the message has the answer of each.
    """
    waiting = deque(urls)
    slow: set[str] = set()
    failures = []
    while waiting:
        url = waiting.popleft()
        host = urlsplit(url).netloc
        _report(f"downloading {target.name} from {host} into {target.parent}")
        try:
            with _claim_partial(target) as partial:
                _complete_file(url, sha256, partial, may_leave=bool(waiting) and url not in slow)
                os.replace(partial, target)
            return
        except SlowMirror:
            slow.add(url)
            waiting.append(url)
        except (OSError, HTTPException, DataError) as error:
            failures.append(f"{host}: {error}")
    raise DataError(f"download failed ({'; '.join(failures)})")


@contextmanager
def _claim_partial(target: Path) -> Iterator[Path]:
    """Yield a path that no other process writes, with the bytes of earlier attempts; keep what is left there."""
    kept = target.with_name(f"{target.name}.part")
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        partial = Path(folder) / target.name
        with suppress(FileNotFoundError):
            os.replace(kept, partial)
        try:
            yield partial
        finally:
            with suppress(FileNotFoundError):
                os.replace(partial, kept)


def _complete_file(url: str, sha256: str, partial: Path, *, may_leave: bool) -> None:
    offset = partial.stat().st_size if partial.exists() else 0
    _append_rest(url, partial, offset, may_leave=may_leave)
    with partial.open("rb") as file:
        found = hashlib.file_digest(file, "sha256").hexdigest()
    if found == sha256:
        return
    partial.unlink()
    if not offset:
        raise DataError(f"wrong SHA-256 {found}")
    _complete_file(url, sha256, partial, may_leave=may_leave)  # the earlier bytes may have been the wrong ones


def _append_rest(url: str, partial: Path, offset: int, *, may_leave: bool) -> None:
    request = urllib.request.Request(url, headers={"Range": f"bytes={offset}-"} if offset else {})
    try:
        response = urllib.request.urlopen(request, timeout=TIMEOUT_S)
    except HTTPError as error:
        error.close()
        if offset and error.code == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:  # there is no rest
            return
        raise
    with response, partial.open("ab" if response.status == HTTPStatus.PARTIAL_CONTENT else "wb") as file:
        _copy_with_progress(response, file, may_leave=may_leave)


def _copy_with_progress(response: Any, file: BinaryIO, *, may_leave: bool) -> None:
    length = response.headers.get("Content-Length", "")
    total = file.tell() + int(length) if length.isdecimal() else 0
    of_total = f" of {in_words(total)}" if total else ""
    reported_at, reported_bytes = monotonic(), file.tell()
    while block := response.read1(BLOCK_BYTES):
        file.write(block)
        now = monotonic()
        if now - reported_at < REPORT_S:
            continue
        rate = int((file.tell() - reported_bytes) / (now - reported_at))
        _report(f"  {in_words(file.tell())}{of_total}, at {in_words(rate)}/s")
        if may_leave and rate < SLOW_RATE:
            raise SlowMirror
        reported_at, reported_bytes = now, file.tell()
    if file.tell() < total:
        raise DataError(f"the connection ended after {in_words(file.tell())}{of_total}; the same command resumes")


def _report(line: str) -> None:
    say(line, file=sys.stderr, flush=True)
