"""A pull-only image registry on a node's loopback interface, which serves OCI archives.

It lets the conformance tests pull their images, even with `imagePullPolicy: Always`.
"""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import tarfile
import threading
from collections.abc import Iterator, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import IO, Any

from tests.machines.namespaces import Namespace

PORT = 5999
HOST = f"127.0.0.1:{PORT}"
_PATH = re.compile(r"/v2/(?:.*/)?([^/]+)/(manifests|blobs)/([^/?]+)")


@contextlib.contextmanager
def serving(node: Namespace, archives: Mapping[str, Path]) -> Iterator[None]:
    """Serve `archives` in the node's network namespace for the duration of the `with` block.

    Each key is the last component of an image's repository name. Its archive is served for any tag.
    """
    with node.call(lambda: _Server(("127.0.0.1", PORT), _PullHandler)) as server:
        server.archives = archives
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()


class _Server(ThreadingHTTPServer):
    archives: Mapping[str, Path]


class _PullHandler(BaseHTTPRequestHandler):
    server: _Server
    default_request_version = "HTTP/1.0"
    """containerd 2 tries TLS first, and falls back only if the refusal has a status line."""

    def do_GET(self) -> None:
        if self.path == "/v2/":  # CRI-O checks the API's version first.
            self.send_response(HTTPStatus.OK)
            self.end_headers()
            return
        match = _PATH.match(self.path)
        if not match or match[1] not in self.server.archives:
            self.send_error(HTTPStatus.NOT_FOUND)
            return
        with tarfile.open(self.server.archives[match[1]]) as tar:
            digest, media_type = match[3], "application/octet-stream"
            if match[2] == "manifests":
                (manifest,) = json.load(_open_member(tar, "index.json"))["manifests"]
                digest, media_type = manifest["digest"], manifest["mediaType"]
            blob = "blobs/" + digest.replace(":", "/")
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Type", media_type)
            self.send_header("Content-Length", str(tar.getmember(blob).size))
            self.send_header("Docker-Content-Digest", digest)
            self.end_headers()
            if self.command == "GET":
                with contextlib.suppress(ConnectionError):  # the pod was deleted during the pull
                    shutil.copyfileobj(_open_member(tar, blob), self.wfile)

    def do_HEAD(self) -> None:
        self.do_GET()

    def log_message(self, *_args: Any, **_named: Any) -> None:
        """Log nothing. A failed pull shows in the pod's events."""


def _open_member(tar: tarfile.TarFile, name: str) -> IO[bytes]:
    content = tar.extractfile(name)
    assert content is not None, name
    return content
