"""Downloads from a server on loopback: progress, slow mirrors, and resuming."""

import hashlib
import itertools
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import numpy as np
import pytest

from distopt.datasets.builtin import downloads
from distopt.errors import DataError

CONTENT = np.random.default_rng(0).bytes(4000)


class Mirror(BaseHTTPRequestHandler):
    """Its path says how it behaves: good, gone, cut after 1,000 bytes, or rangeless."""

    def do_GET(self):
        kind = self.path.strip("/")
        offset = int(self.headers.get("Range", "0").removeprefix("bytes=").strip("-"))
        self.server.requests.append((kind, offset))
        offset = 0 if kind == "rangeless" else offset
        with suppress(ConnectionError):
            if kind == "gone" or offset >= len(CONTENT):
                self.send_error(404 if kind == "gone" else 416)
                return
            self.send_response(206 if offset else 200)
            self.send_header("Content-Length", str(len(CONTENT) - offset))
            self.end_headers()
            self.wfile.write(CONTENT[offset : 1000 if kind == "cut" else None])

    def log_message(self, *_):
        pass


@pytest.fixture
def download(tmp_path, monkeypatch):
    """A function that gets the file from some mirrors, and returns all requests so far with their offsets."""

    def download_from(*kinds):
        urls = [f"http://127.0.0.1:{server.server_port}/{kind}" for kind in kinds]
        downloads.download_file(urls, hashlib.sha256(CONTENT).hexdigest(), tmp_path / "data")
        assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"data": CONTENT}
        return server.requests

    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr(downloads, "BLOCK_BYTES", 500)
    monkeypatch.setattr(downloads, "monotonic", itertools.count(step=downloads.REPORT_S).__next__)
    with HTTPServer(("127.0.0.1", 0), Mirror) as server:
        server.requests = []
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield download_from
        server.shutdown()


def test_a_download_is_announced_and_shows_its_progress(download, capsys, monkeypatch):
    monkeypatch.setattr(downloads, "SLOW_RATE", 30)
    assert download("good", "gone") == [("good", 0)]
    printed = capsys.readouterr()
    announcement, progress, *_ = printed.err.splitlines()
    assert announcement.startswith("downloading data from 127.0.0.1")
    assert progress == f"  500 bytes of {downloads.in_words(4000)}, at 33 bytes/s"
    assert printed.out == ""


def test_a_slow_mirror_is_left_and_taken_up_again_if_no_other_is_faster(download):
    assert download("good", "gone", "other") == [("good", 0), ("gone", 500), ("other", 500), ("good", 1000)]


@pytest.mark.parametrize("kind", ["good", "rangeless"])
def test_a_broken_download_resumes(download, tmp_path, kind):
    with pytest.raises(DataError, match="the connection ended after 1000 bytes"):
        download("cut")
    assert not (tmp_path / "data").exists()
    assert download(kind) == [("cut", 0), (kind, 1000)]


@pytest.mark.parametrize(
    ("kept", "offsets"), [(b"wrong", [5, 0]), (CONTENT, [4000]), (2 * CONTENT, [8000, 0])], ids=["bad", "all", "long"]
)
def test_kept_bytes_count_only_if_they_are_right(download, tmp_path, kept, offsets):
    (tmp_path / "data.part").write_bytes(kept)
    assert [offset for _, offset in download("good")] == offsets
