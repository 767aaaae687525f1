"""Test the inputs of -f, -k and --from-env-file: lists, URLs, kustomizations, unsupported kinds.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `files` is an empty working directory. A cluster's `refused` runs a
command that must fail, and returns the error message.
"""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from holdfast.system.network import downloads
from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

MIB = 1 << 20
UNSUPPORTED = "apiVersion: v1\nkind: ComponentStatus\nmetadata: {name: s}\n"


def test_typed_lists(local_cluster: HollowCluster) -> None:
    items = [{"metadata": {"name": f"typed-{n}"}, "data": {"n": str(n)}} for n in range(2)]
    text = json.dumps({"apiVersion": "v1", "kind": "ConfigMapList", "items": items})
    out = local_cluster.run("apply", "-f", "-", stdin=text)
    assert out == "configmap/typed-0 created\nconfigmap/typed-1 created\n"
    local_cluster.run("delete", "-f", "-", stdin=text)


def test_size_limit_applies_to_each_list_item(local_cluster: HollowCluster, files: Path) -> None:
    def config_map(name: str, size: int) -> dict[str, object]:
        head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        return {**head, "data": {"text": "x" * size}}

    list_manifest = {
        "apiVersion": "v1",
        "kind": "List",
        "items": [config_map(f"l{n}", MIB) for n in range(3)],
    }
    (files / "large.json").write_text(json.dumps(list_manifest))
    assert local_cluster.run("create", "-f", "large.json").count(" created") == 3
    assert local_cluster.run("delete", "-f", "large.json").count(" deleted") == 3
    error = local_cluster.refused("create", "-f", "-", stdin=json.dumps(config_map("one", 2 * MIB)))
    assert 'ConfigMap "one" is too large' in error and "at most 1,572,864 (1.5 MiB)" in error


def test_apply_says_what_to_do_with_large_objects(local_cluster: HollowCluster) -> None:
    text = objects.config("wide", "x" * 300_000)
    error = local_cluster.refused("apply", "-f", "-", stdin=text)
    assert "too large for apply" in error and "holdfast create -f FILE" in error
    local_cluster.run("create", "-f", "-", stdin=text)
    assert "holdfast replace -f FILE" in local_cluster.refused("apply", "-f", "-", stdin=text)
    local_cluster.run("replace", "-f", "-", stdin=text)
    local_cluster.run("delete", "cm/wide")


def test_unsupported_kind_does_not_stop_the_other_objects(
    local_cluster: HollowCluster, files: Path
) -> None:
    foreign = "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: w}\n"
    (files / "m.yaml").write_text("---\n".join([UNSUPPORTED, objects.config("mixed"), foreign]))
    local_cluster.run("create", "-f", "-", stdin=objects.config("mixed"))
    result = local_cluster.attempt("get", "-f", "m.yaml", "-o", "name")
    assert (result.code, result.out) == (1, "configmap/mixed\n")
    local_cluster.run("delete", "cm/mixed")
    for verb, past_tense in (("apply", "created"), ("replace", "replaced"), ("delete", "deleted")):
        result = local_cluster.attempt(verb, "-f", "m.yaml")
        assert (result.code, result.out) == (1, f"configmap/mixed {past_tense}\n")
        assert "m.yaml:1: ComponentStatus (v1) is not supported yet" in result.err
        assert 'm.yaml:12: no kind "Widget"' in result.err


def test_delete_reads_names_only(local_cluster: HollowCluster) -> None:
    local_cluster.run("create", "-f", "-", stdin=objects.config("odd"))
    misspelled = objects.config("odd").replace("\ndata:", "\ndta:")
    assert local_cluster.run("delete", "-f", "-", stdin=misspelled) == "configmap/odd deleted\n"


class ManifestHandler(BaseHTTPRequestHandler):
    """Serves a manifest, except for the following paths.

    - /moved redirects to /config.
    - /far redirects to a file: URL.
    - /busy responds with 503 the first time.
    - /short ends before its Content-Length.
    - /none responds with 404.
    """

    asked: list[str] = []  # noqa: RUF012  # the paths requested so far, in all tests

    def do_GET(self) -> None:
        busy = self.path == "/busy" and self.asked.count("/busy") == 0
        self.asked.append(self.path)
        target = {"/moved": "/config", "/far": "file:///etc/hostname"}.get(self.path, "")
        status = 302 if target else 503 if busy else 404 if self.path == "/none" else 200
        body = objects.config("from-afar").encode()
        self.send_response(status)
        if target:
            self.send_header("Location", target)
        self.send_header("Content-Length", str(len(body) + (self.path == "/short")))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Suppress the request log."""


@pytest.fixture(scope="module")
def site() -> Iterator[str]:
    """Yield the URL of a web server on the loopback interface."""
    with ThreadingHTTPServer(("127.0.0.1", 0), ManifestHandler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        with contextlib.ExitStack() as stack:
            stack.callback(thread.join)
            stack.callback(server.shutdown)
            yield f"http://127.0.0.1:{server.server_port}"


def test_manifests_from_urls(
    local_cluster: HollowCluster, site: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(downloads, "PAUSE_S", 0.0)
    for path in ("/config", "/moved", "/busy", "/café menu"):
        assert "configmap/from-afar" in local_cluster.run("apply", "-f", site + path)
    error = local_cluster.refused("apply", "-f", f"{site}/none")
    assert error == f"cannot read {site}/none: the server answered 404 Not Found"
    assert "before the end" in local_cluster.refused("apply", "-f", f"{site}/short")
    assert "not allowed" in local_cluster.refused("apply", "-f", f"{site}/far")
    local_cluster.run("delete", "-f", f"{site}/config")


def test_a_kustomization(
    local_cluster: HollowCluster, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A script on PATH stands in for kustomize and checks its arguments."""
    tool = files / "bin" / "kustomize"
    tool.parent.mkdir()
    tool.write_text('#!/bin/sh\n[ "$1 $2" = "build ." ] && exec /bin/cat base.yaml\nexit 1\n')
    tool.chmod(0o755)
    monkeypatch.setenv("PATH", str(tool.parent))
    (files / "base.yaml").write_text(objects.config("kustomized"))
    assert local_cluster.run("apply", "-k", ".") == "configmap/kustomized created\n"
    assert local_cluster.run("delete", "-k", ".") == "configmap/kustomized deleted\n"
    assert "kustomize build gone" in local_cluster.refused("apply", "-k", "gone")
    assert "cannot be used with -f" in local_cluster.refused(
        "apply", "-k", ".", "-f", "base.yaml", code=2
    )
    tool.unlink()
    assert "kustomize or kubectl" in local_cluster.refused("apply", "-k", ".")


def test_unexpanded_glob_patterns(local_cluster: HollowCluster, files: Path) -> None:
    (files / "one.yaml").write_text(objects.config("p1"))
    (files / "two.yml").write_text("broken: [")
    assert local_cluster.run("apply", "-f", "*.yaml") == "configmap/p1 created\n"
    local_cluster.run("delete", "-f", str(files / "*.yaml"))
    assert "cannot read *.txt" in local_cluster.refused("apply", "-f", "*.txt")


def test_environment_files_as_windows_saves_them(
    local_cluster: HollowCluster, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FROM_HERE", "known")
    for number, encoding in enumerate(("utf-8-sig", "utf-16")):
        (files / "env").write_bytes("A=é\r\nFROM_HERE\r\n".encode(encoding))
        local_cluster.run("create", "configmap", f"env-{number}", "--from-env-file=env")
        data = local_cluster.run("get", "cm", f"env-{number}", "-o", "jsonpath={.data}")
        assert json.loads(data) == {"A": "é", "FROM_HERE": "known"}
    (files / "env").write_text("1=hunter2\n")
    message = local_cluster.refused("create", "configmap", "e", "--from-env-file=env")
    assert "env:1: this line is not KEY=VALUE" in message
    assert "hunter2" not in message


@pytest.mark.parametrize(
    ("flags", "expected_error"),
    [
        (["--from-env-file=twice"], 'twice:3: the key "HOST" is given twice, first on line 1'),
        (["--from-literal=HOST=a", "--from-literal=HOST=b"], 'the key "HOST" is given twice'),
        (["--from-env-file=shell"], 'has no "export" before it'),
    ],
)
def test_keys_that_kubectl_refuses(
    local_cluster: HollowCluster, files: Path, flags: list[str], expected_error: str
) -> None:
    (files / "twice").write_text("HOST=production\n# or\n  HOST=test\n")
    (files / "shell").write_text("export HOST=production\n")
    for kind in (["configmap"], ["secret", "generic"]):
        assert expected_error in local_cluster.refused("create", *kind, "keys", *flags)


def test_a_value_from_the_environment_keeps_its_bytes(
    local_cluster: HollowCluster, files: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("A", "\udce9")  # é in Latin-1
    (files / "env").write_text("A\n")
    local_cluster.run("create", "secret", "generic", "latin", "--from-env-file=env")
    assert local_cluster.run("get", "secret", "latin", "-o", "jsonpath={.data.A}") == "6Q=="


def test_reading_stops_after_a_thousand_errors(local_cluster: HollowCluster) -> None:
    error = local_cluster.refused("apply", "-f", "-", stdin="a: b\n---\n" * 5000)
    assert error.startswith("at least 1000 objects cannot be read")
