"""Run control nodes with API workers, and open REST connections that a chosen process serves."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import random
import re
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from holdfast.api.identity import ADMINS, Identity
from holdfast.api.tls import keys
from holdfast.api.transport.tls_contexts import load
from holdfast.control.access.ca import open_ca
from tests.support.hollow_cluster import HollowCluster
from tests.support.ports import free_ports
from tests.support.waiting import until

WAIT_S = 240.0
ADMIN = Identity("holdfast-admin", (ADMINS,))
MAPS = "/api/v1/namespaces/default/configmaps"


class Reply(NamedTuple):
    status: int
    body: Any


class Rest(http.client.HTTPSConnection):
    """One connection. It never reconnects, so all its requests reach the same process."""

    auto_open = 0

    def ask(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> Reply:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body).encode()
        self.request(method, path, data, {"Content-Type": content_type, **(headers or {})})
        response = self.getresponse()
        text = response.read()
        return Reply(response.status, json.loads(text) if text[:1] == b"{" else text)

    def ok(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> Any:
        status, reply = self.ask(method, path, body, headers)
        assert status in (200, 201), reply
        return reply

    def watch(self, path: str, after: str) -> Iterator[Any]:
        """Start a watch now, and return its events until it ends."""
        self.request("GET", f"{path}?watch=1&resourceVersion={after}")
        response = self.getresponse()
        assert response.status == 200
        return map(json.loads, response)

    def begin_create(self, path: str, body: bytes, user: str = "") -> None:
        """Send the head of a POST, and wait until it holds its seats. `end_create` follows."""
        impersonation = f"Impersonate-User: {user}\r\n" if user else ""
        self.sock.sendall(
            f"POST {path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n{impersonation}"
            f"Content-Length: {len(body)}\r\nExpect: 100-continue\r\n\r\n".encode()
        )
        assert self.sock.recv(4096) == b"HTTP/1.1 100 Continue\r\n\r\n"

    def end_create(self, body: bytes) -> int:
        self.sock.sendall(body)
        with http.client.HTTPResponse(self.sock) as response:
            response.begin()
            response.read()
            return response.status


def named(name: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, **fields}


def binding(user: str) -> dict[str, Any]:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"}
    return named(user, roleRef=role, subjects=[{"kind": "User", "name": user}])


@dataclass(frozen=True)
class ControlProcess:
    """A running control process and its workers, in this thread's network namespace."""

    process: psutil.Process
    data_dir: Path
    rest_address: tuple[str, int]
    metrics_port: int
    cleanup: contextlib.ExitStack

    @property
    def workers(self) -> list[psutil.Process]:
        """Return the running workers, without brief children such as `restic version`."""
        workers = []
        for child in self.process.children():
            with contextlib.suppress(psutil.NoSuchProcess):
                if "holdfast.control.workers" in child.cmdline():
                    workers.append(child)
        return sorted(workers, key=lambda worker: worker.pid)

    def metric(self, name: str, **labels: str) -> float:
        """Return the sum of the series that have these labels."""
        url = f"http://127.0.0.1:{self.metrics_port}/metrics"
        with urllib.request.urlopen(url, timeout=WAIT_S) as reply:
            series = re.findall(rf"^{name}({{.*}})? (\S+)$", reply.read().decode(), re.MULTILINE)
        wanted = [f'{key}="{value}"' for key, value in labels.items()]
        return sum(
            float(value) for text, value in series if set(wanted) <= set(text[1:-1].split(","))
        )

    def wait_for_workers(self, count: int) -> None:
        until(lambda: self.metric("holdfast_api_workers_ready") == count, "workers accept", WAIT_S)

    def tls(self, user: Identity = ADMIN) -> ssl.SSLContext:
        ca, key = open_ca(self.data_dir, time.time, random.SystemRandom()), keys.new()
        context = ssl.create_default_context(cadata=ca.pem.decode())
        load(context, ca.issue_client(user, key.public_key(), 100 * 86400), keys.to_pem(key))
        return context

    def tls_without_certificate(self) -> ssl.SSLContext:
        ca = open_ca(self.data_dir, time.time, random.SystemRandom())
        return ssl.create_default_context(cadata=ca.pem.decode())

    def connect(self, tls: ssl.SSLContext | None = None) -> Rest:
        rest = Rest(*self.rest_address, context=tls or self.tls(), timeout=WAIT_S)
        self.cleanup.callback(rest.close)
        rest.connect()
        return rest

    def on_each_worker(self, tls: ssl.SSLContext | None = None) -> list[Rest]:
        """Return one connection to each worker, in the order of `workers`."""
        workers, context = self.workers, tls or self.tls()
        by_worker: dict[int, Rest] = {}

        def connect_once_more() -> bool:
            rest = self.connect(context)
            for worker in workers:
                if serves(worker, rest):
                    by_worker.setdefault(worker.pid, rest)
            return len(by_worker) == len(workers)

        until(connect_once_more, "each worker has a connection", WAIT_S)
        return [by_worker[worker.pid] for worker in workers]


@dataclass(frozen=True)
class Node(ControlProcess):
    """A control node that the test has started. `holdfast` commands reach it over gRPC."""

    directory: Path
    child: subprocess.Popen[bytes]
    cli: HollowCluster

    def run(self, *arguments: str) -> str:
        """Run a `holdfast` command, and again if the machine is too busy to connect in time."""
        results = (self.cli.attempt(*arguments) for _ in range(20))
        result = next(result for result in results if "cannot reach" not in result.err)
        assert result.code == 0, result.err
        return result.out


def serves(process: psutil.Process, rest: Rest) -> bool:
    """Return whether a process holds the server's end of a connection."""
    address = rest.sock.getsockname()
    return any(connection.raddr == address for connection in process.net_connections("tcp4"))


@contextlib.contextmanager
def control_node(directory: Path, workers: int, *flags: str) -> Iterator[Node]:
    """Run a control node without any worker nodes, and yield it once its workers accept."""
    directory.mkdir(exist_ok=True)
    metrics_port, peer_port, port = _ports()
    cli = HollowCluster(directory / "admin.kubeconfig", port)
    argv = [
        *("setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "holdfast.control"),
        *("--data-dir", str(directory / "data"), "--kubeconfig", str(cli.kubeconfig)),
        *("--port", str(port), "--metrics-port", str(metrics_port), "--peer-port", str(peer_port)),
        *("--api-workers", str(workers), *flags),
    ]
    log_path = directory / "control.log"
    with contextlib.ExitStack() as cleanup:
        log = cleanup.enter_context(log_path.open("wb"))
        environment = {**os.environ, "SOME_TOKEN": "not for workers", "OPENSSL_CONF": os.devnull}
        child = cleanup.enter_context(subprocess.Popen(argv, stderr=log, env=environment))
        cleanup.callback(child.kill)
        until(lambda: cli.kubeconfig.exists() or child.poll() is not None, "it serves", WAIT_S)
        assert child.poll() is None, log_path.read_text()
        process, rest = psutil.Process(child.pid), ("127.0.0.1", port - 1)
        node = Node(process, directory / "data", rest, metrics_port, cleanup, directory, child, cli)
        node.wait_for_workers(workers)
        yield node
        assert "Traceback" not in log_path.read_text(), log_path.read_text()


def _ports() -> tuple[int, int, int]:
    """Return free ports for metrics and peers, and one whose two neighbours are free too."""
    while True:
        metrics_port, peer_port, port = free_ports(3)
        if min(abs(port - metrics_port), abs(port - peer_port)) > 1 and all(
            connection.laddr and abs(connection.laddr.port - port) > 1
            for connection in psutil.net_connections("tcp")
        ):
            return metrics_port, peer_port, port
