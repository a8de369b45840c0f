"""Downloads from a server on loopback."""

import hashlib
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import numpy as np
import pytest

from distopt.datasets.builtin import downloads
from distopt.errors import DataError

CONTENT = np.random.default_rng(0).bytes(200_000)
ANSWERS = {"good": CONTENT, "unsized": CONTENT, "cut": CONTENT[:1000], "wrong": CONTENT[::-1]}


class Mirror(BaseHTTPRequestHandler):
    """Its path names one of `ANSWERS`; any other file is gone."""

    def do_GET(self):
        kind = self.path.strip("/")
        self.server.requests.append(kind)
        with suppress(ConnectionError):
            if kind not in ANSWERS:
                self.send_error(404)
                return
            self.send_response(200)
            if kind != "unsized":
                self.send_header("Content-Length", str(len(CONTENT)))
            self.end_headers()
            self.wfile.write(ANSWERS[kind])

    def log_message(self, *_):
        pass


@pytest.fixture
def download(tmp_path, monkeypatch):
    """A function that gets the file from some mirrors, and returns those that were asked."""

    def download_from(*kinds):
        urls = [f"http://127.0.0.1:{server.server_port}/{kind}" for kind in kinds]
        downloads.download_file(urls, hashlib.sha256(CONTENT).hexdigest(), tmp_path / "data")
        assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"data": CONTENT}
        return server.requests

    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with HTTPServer(("127.0.0.1", 0), Mirror) as server:
        server.requests = []
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield download_from
        server.shutdown()


def test_a_download_is_announced_and_shows_its_progress(download, capsys):
    assert download("good", "gone") == ["good"]
    printed = capsys.readouterr()
    assert printed.err.startswith("downloading data from 127.0.0.1")
    assert "200k/200k" in printed.err.splitlines()[-1]
    assert printed.out == ""


def test_the_first_mirror_with_the_right_file_counts(download):
    assert download("gone", "cut", "wrong", "unsized", "good") == ["gone", "cut", "wrong", "unsized"]


def test_a_failed_download_tells_each_answer_and_leaves_nothing(download, tmp_path):
    with pytest.raises(DataError, match=r"404.*wrong SHA-256 \w+ of 1.0 kB.*wrong SHA-256 \w+ of 200.0 kB"):
        download("gone", "cut", "wrong")
    assert not list(tmp_path.iterdir())
