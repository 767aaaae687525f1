"""Run Holdfast or Kubernetes with simulated nodes, and prepare both for the same clients.

The clients authenticate with the token of a ServiceAccount that a ClusterRoleBinding makes an
administrator, because wrk cannot present a certificate. Both systems sign it with ES256.
"""

from __future__ import annotations

import contextlib
import http.client
import secrets
import shutil
import ssl
import subprocess
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import orjson
import psutil

from bench import cluster, rest
from bench.https import Server
from bench.programs import cpu_s
from holdfast.api.tls import keys
from tests.kubernetes.rest import programs
from tests.support.ports import free_ports

START_TIMEOUT_S = 300
QUIET_CORES = 0.2
"""A control plane that uses less CPU than this has finished the work of earlier requests."""
QUIET_TIMEOUT_S = 30
QPS = 100_000
"""The request rate and burst that the scheduler and the controller manager may use."""
HOLLOW_NODES = Path(__file__).with_name("hollow_nodes.go")
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"


class ControlPlane(NamedTuple):
    """A running system. `roots` are its control plane's processes, without their children."""

    server: Server
    roots: tuple[psutil.Process, ...]

    def cpu_s(self) -> float:
        """Return the CPU time of all its processes."""
        return sum(map(cpu_s, self._processes()))

    def memory_mb(self) -> float:
        """Return the sum of its processes' resident sizes."""
        return sum(process.memory_info().rss for process in self._processes()) / 1e6

    def settle(self) -> None:
        """Wait until it is quiet, or until that has taken too long."""
        for _ in range(QUIET_TIMEOUT_S):
            before_s = self.cpu_s()
            time.sleep(1)
            if self.cpu_s() - before_s < QUIET_CORES:
                return

    def _processes(self) -> list[psutil.Process]:
        return [process for root in self.roots for process in (root, *root.children(True))]


class ResponseError(Exception):
    """The server responded with a status other than 200 or 201."""


def call(server: Server, method: str, path: str, body: bytes | None = None) -> bytes:
    """Send a request on a new connection, and return the response's body."""
    headers = {"Content-Type": "application/json"}
    if server.token:
        headers["Authorization"] = f"Bearer {server.token}"
    connection = http.client.HTTPSConnection(
        "127.0.0.1", server.port, context=server.tls, timeout=60
    )
    with contextlib.closing(connection):
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        content = response.read()
    if response.status not in (200, 201):
        raise ResponseError(f"{method} {path}: {response.status} {content[:500]!r}")
    return content


@contextlib.contextmanager
def holdfast(nodes: int, api_workers: int = 0) -> Iterator[ControlPlane]:
    """Run `holdfast up` with hollow nodes, and default settings except for `api_workers`."""
    with cluster.hollow(nodes, api_workers=api_workers) as local_cluster:
        control = local_cluster.process("control")
        admin = Server(*rest.admin(local_cluster.kubeconfig), control)
        yield _prepare(admin, (control,), nodes)


def build_kubernetes() -> dict[str, Path]:
    """Return the paths of the programs that `kubernetes` runs, building those not yet cached."""
    try:
        paths = {name: programs.program(name) for name in programs.PACKAGES}
        name = f"hollow-nodes-{zlib.crc32(HOLLOW_NODES.read_bytes()):08x}"
        return paths | {"hollow-nodes": programs.build(name, str(HOLLOW_NODES))}
    except FileNotFoundError:
        if shutil.which("go"):
            raise
        raise SystemExit("building Kubernetes needs Go, which is not on the PATH") from None


@contextlib.contextmanager
def kubernetes(nodes: int) -> Iterator[ControlPlane]:
    """Run etcd, kube-apiserver, the controller manager, the scheduler and `nodes` hollow nodes."""
    paths, token = build_kubernetes(), secrets.token_hex()
    port, etcd_port, peer_port = free_ports(3)
    with contextlib.ExitStack() as stack:
        # `cluster.hollow` also uses the temporary directory, so both stores are on one disk.
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hf-bench-")))
        _write_files(folder, port, token)
        flags = _flags(port, f"http://127.0.0.1:{etcd_port}", f"http://127.0.0.1:{peer_port}")
        flags["hollow-nodes"] = {"kubeconfig": "kubeconfig", "nodes": nodes}

        def start(name: str) -> psutil.Process:
            return stack.enter_context(_running(paths[name], flags[name], folder))

        etcd, apiserver = start("etcd"), start("kube-apiserver")
        admin = Server(port, _unverified_tls(), apiserver, token)
        _wait_until("kube-apiserver", lambda: call(admin, "GET", "/readyz"), (etcd, apiserver))
        roots = (etcd, apiserver, start("kube-controller-manager"), start("kube-scheduler"))
        yield _prepare(admin, roots, nodes, start("hollow-nodes"))


def _flags(port: int, etcd_url: str, peer_url: str) -> dict[str, Mapping[str, object]]:
    """Return the flags of Kubernetes' programs. Paths are relative to their shared folder."""
    return {
        "etcd": {
            "data-dir": "etcd",
            "listen-client-urls": etcd_url,
            "advertise-client-urls": etcd_url,
            "listen-peer-urls": peer_url,
            "log-level": "warn",
        },
        "kube-apiserver": {
            "etcd-servers": etcd_url,
            "bind-address": "127.0.0.1",
            "advertise-address": "127.0.0.1",
            "endpoint-reconciler-type": "none",  # It would reject a loopback address.
            "secure-port": port,
            "cert-dir": ".",
            "token-auth-file": "tokens.csv",
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": "public.pem",
            "service-account-signing-key-file": "key.pem",
            "service-cluster-ip-range": "10.96.0.0/16",
            "max-requests-inflight": 3000,
            "max-mutating-requests-inflight": 1000,
            "profiling": "false",
        },
        "kube-controller-manager": {
            "kubeconfig": "kubeconfig",
            "kube-api-qps": QPS,
            "kube-api-burst": QPS,
            "service-account-private-key-file": "key.pem",
            "root-ca-file": "apiserver.crt",
            "leader-elect": "false",
            "secure-port": 0,
            "profiling": "false",
        },
        "kube-scheduler": {"config": "scheduler.json", "secure-port": 0},
    }


def _write_files(folder: Path, port: int, token: str) -> None:
    """Write the files that the flags name.

    The components belong to system:masters, which exempts them from RBAC and flow control.
    """
    key = keys.new()
    (folder / "key.pem").write_bytes(keys.to_pem(key))
    (folder / "public.pem").write_bytes(keys.public_to_pem(key.public_key()))
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    server = {"server": f"https://127.0.0.1:{port}", "insecure-skip-tls-verify": True}
    kubeconfig = {
        "clusters": [{"name": "bench", "cluster": server}],
        "users": [{"name": "bench", "user": {"token": token}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}],
        "current-context": "bench",
    }
    scheduler = {
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": "kubeconfig", "qps": QPS, "burst": QPS},
        "leaderElection": {"leaderElect": False},
        "enableProfiling": False,
        "enableContentionProfiling": False,
    }
    (folder / "kubeconfig").write_bytes(orjson.dumps(kubeconfig))
    (folder / "scheduler.json").write_bytes(orjson.dumps(scheduler))


@contextlib.contextmanager
def _running(program: Path, flags: Mapping[str, object], folder: Path) -> Iterator[psutil.Process]:
    """Run a program in `folder`. If it has exited when the block ends, fail with its log."""
    argv = [str(program), *(f"--{name}={value}" for name, value in flags.items())]
    log_path = folder / f"{program.name}.log"
    with log_path.open("wb") as log:
        child = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", *argv], cwd=folder, stdout=log, stderr=log
        )
    try:
        yield psutil.Process(child.pid)
    finally:
        if child.poll() is not None:
            raise SystemExit(f"{program.name} exited:\n{log_path.read_text()[-2000:]}")
        child.kill()
        child.wait()


def _unverified_tls() -> ssl.SSLContext:
    """Return a client context that checks no certificate, as wrk does."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    return tls


def _prepare(
    admin: Server, roots: tuple[psutil.Process, ...], nodes: int, *others: psutil.Process
) -> ControlPlane:
    """Wait until pods can be scheduled on all nodes, and create the clients' credentials."""

    def are_nodes_usable() -> bool:
        items = orjson.loads(call(admin, "GET", "/api/v1/nodes"))["items"]
        return sum(not node["spec"].get("taints") for node in items) == nodes

    processes = (*roots, *others)
    _wait_until("the default account", lambda: call(admin, "GET", f"{ACCOUNTS}/default"), processes)
    _wait_until("the nodes", are_nodes_usable, processes)
    control_plane = ControlPlane(new_user(admin, "bench"), roots)
    control_plane.settle()
    return control_plane


def new_user(admin: Server, name: str) -> Server:
    """Create a ServiceAccount that may do everything, and return the server as it sees it."""

    def create(path: str, fields: dict[str, Any]) -> Any:
        body = orjson.dumps({"metadata": {"name": name}, **fields})
        return orjson.loads(call(admin, "POST", path, body))

    create(ACCOUNTS, {})
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}
    subject = {"kind": "ServiceAccount", "namespace": "default", "name": name}
    bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    create(bindings, {"roleRef": role, "subjects": [subject]})
    token = create(f"{ACCOUNTS}/{name}/token", {"spec": {}})["status"]["token"]
    client = Server(admin.port, _unverified_tls(), admin.process, token)
    _wait_until("the binding", lambda: call(client, "GET", ACCOUNTS), (admin.process,))
    return client


def _wait_until(
    what: str, is_ready: Callable[[], object], processes: tuple[psutil.Process, ...]
) -> None:
    """Poll until `is_ready` succeeds with a true value. Exit if one of `processes` does."""
    deadline, problem = time.monotonic() + START_TIMEOUT_S, "not ready"
    while time.monotonic() < deadline:
        if any(process.status() == psutil.STATUS_ZOMBIE for process in processes):
            raise SystemExit(f"a process exited during the wait for {what}")
        try:
            if is_ready():
                return
        except (OSError, ResponseError) as error:
            problem = str(error)
        time.sleep(1)
    raise SystemExit(f"gave up waiting for {what} after {START_TIMEOUT_S} s: {problem}")
