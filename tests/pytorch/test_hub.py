"""What the hub's refusals, and nodes with other libraries, are told as."""

import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
import torch
from huggingface_hub import constants

from distopt.errors import ConfigError
from distopt.launchers.ray.hosts import versions
from distopt.launchers.ray.trials.cluster import list_converters
from distopt.system.files import hub


class Refusing(BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send_response(401)
        self.send_header("X-Error-Message", "Invalid credentials in Authorization header")
        self.send_header("Content-Length", "0")
        self.end_headers()


def test_an_expired_token_is_named(tmp_path, monkeypatch):
    with HTTPServer(("127.0.0.1", 0), Refusing) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        template = f"http://127.0.0.1:{server.server_port}/{{repo_id}}/resolve/{{revision}}/{{filename}}"
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path))
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        monkeypatch.setenv("HF_TOKEN", "expired")
        try:
            with pytest.raises(ConfigError, match="the hub refuses the token, which may have expired"):
                hub.pinned({"name": "hf", "id": "some/model"})
        finally:
            server.shutdown()


def test_nodes_need_the_drivers_converters_in_any_build(monkeypatch):
    def list_for(*names):
        return list_converters([{"model": {"name": name}} for name in names])

    assert {"torch", "transformers"} <= {*list_for("mlp", "hf")}
    assert (list_for("mlp"), list_for("net.py:Net")) == ((), ("torch",))
    here = versions.installed(list_for("hf"))
    assert here["torch"] == torch.__version__.partition("+")[0]
    assert versions.difference(here, here | {"transformers": "none"}).startswith("transformers none instead of")
    monkeypatch.delitem(sys.modules, "torch")
    assert list_for("net.py:Net") == ()
