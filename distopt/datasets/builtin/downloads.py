"""Downloads a file from the first of several mirrors that has it."""

import hashlib
import os
import sys
import tempfile
import urllib.request
from collections.abc import Sequence
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import urlsplit

from distopt.errors import DataError
from distopt.system.files.untrusted import in_words
from distopt.system.progress import ByteProgress
from distopt.system.terminal import say

TIMEOUT_S = 20  # without data before the next mirror is tried
BLOCK_BYTES = 2**16


def download_file(urls: Sequence[str], sha256: str, target: Path) -> None:
    """Fetch a file, which appears under its name only with the right hash.

    Raises:
        DataError: no mirror could be reached or had the right file; the message has the answer of each.
    """
    failures = []
    for url in urls:
        try:
            _fetch_file(url, sha256, target)
            return
        except (OSError, HTTPException, DataError) as error:
            failures.append(f"{urlsplit(url).netloc}: {error}")
            if isinstance(error, HTTPError):
                error.close()
    raise DataError(f"download failed ({'; '.join(failures)})")


def _fetch_file(url: str, sha256: str, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    say(f"downloading {target.name} from {urlsplit(url).netloc} into {target.parent}", file=sys.stderr, flush=True)
    digest = hashlib.sha256()
    with (
        urllib.request.urlopen(urllib.request.Request(url), timeout=TIMEOUT_S) as response,
        tempfile.TemporaryDirectory(dir=target.parent) as folder,
    ):
        partial = Path(folder, target.name)
        length = response.headers.get("Content-Length", "")
        total = int(length) if length.isdecimal() else None
        with partial.open("wb") as file, ByteProgress(target.name, total) as progress:
            while block := response.read(BLOCK_BYTES):
                file.write(block)
                digest.update(block)
                progress.update(len(block))
        if digest.hexdigest() != sha256:
            raise DataError(f"wrong SHA-256 {digest.hexdigest()} of {in_words(partial.stat().st_size)}")
        os.replace(partial, target)
