"""Send the requests in requests.txt to a real kube-apiserver, and record its responses.

    python -m tests.kubernetes.rest

Needs Go, and the first build of the server takes many minutes. etcd is also built from its Go
module, because Debian's version is too old for some of Kubernetes' requests.
"""

from __future__ import annotations

import http.client
import json
import ssl
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.kubernetes.rest import exchanges, programs
from tests.kubernetes.rest.exchanges import HttpRequest, HttpResponse
from tests.support.etcd_servers import EtcdServers
from tests.support.ports import free_ports

READY_S = 120
TOKEN = "recorder"


def arguments(directory: Path, etcd: str, port: int) -> list[str]:
    """Return the command line of a kube-apiserver whose only user may do everything."""
    key = rsa.generate_private_key(65537, 2048).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    (directory / "key.pem").write_bytes(key)
    (directory / "tokens.csv").write_text(f"{TOKEN},recorder,1,system:masters\n")
    flags = {
        "etcd-servers": f"http://{etcd}",
        "bind-address": "127.0.0.1",
        "secure-port": port,
        "cert-dir": directory,
        "token-auth-file": directory / "tokens.csv",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": directory / "key.pem",
        "service-account-signing-key-file": directory / "key.pem",
        "service-cluster-ip-range": "10.96.0.0/16",
        "disable-admission-plugins": "ServiceAccount",
    }
    return [
        str(programs.program("kube-apiserver")),
        *(f"--{name}={value}" for name, value in flags.items()),
    ]


def ask(port: int, request: HttpRequest) -> HttpResponse:
    """Send a request on a new connection. The local server's certificate is not verified."""
    tls = ssl._create_unverified_context()
    connection = http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=60)
    headers = {**request.headers, "Authorization": f"Bearer {TOKEN}"}
    connection.request(request.method, request.path, request.body, headers)
    raw_response = connection.getresponse()
    media_type = raw_response.headers.get("Content-Type", "")
    response = HttpResponse(raw_response.status, media_type, raw_response.read())
    connection.close()
    return response


def ready(port: int) -> None:
    """Wait until the server is ready and has created the default namespace."""
    deadline = time.monotonic() + READY_S
    for path in ("/readyz", "/api/v1/namespaces/default"):
        while True:
            try:
                if ask(port, HttpRequest("GET", path, {}, None)).status == 200:
                    break
            except OSError:
                pass
            if time.monotonic() > deadline:
                raise SystemExit("kube-apiserver did not become ready in time")
            time.sleep(0.2)


def record(port: int) -> list[str]:
    """Send every request, and return a line of JSON for each response."""
    variables: dict[str, str] = {}
    records = []
    for line in exchanges.lines():
        response = ask(port, exchanges.request(line, variables))
        exchanges.keep(response, variables)
        records.append(json.dumps(exchanges.summarize(line, response), separators=(",", ":")))
    return records


@contextmanager
def running() -> Iterator[int]:
    """Run kube-apiserver with an empty etcd, and yield its port."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (port,) = free_ports(1)
        etcd = EtcdServers(directory / "etcd", program=str(programs.program("etcd")))
        etcd.start()
        with (directory / "log").open("wb") as log:
            command = ["setpriv", "--pdeathsig", "KILL", *arguments(directory, etcd.hosts, port)]
            process = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            ready(port)
            yield port
        finally:
            process.terminate()
            process.wait()
            etcd.stop()


def main() -> None:
    with running() as port:
        exchanges.ANSWERS.write_text("\n".join(record(port)) + "\n")


if __name__ == "__main__":
    main()
