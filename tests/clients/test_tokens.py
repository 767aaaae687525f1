"""Test how clients obtain and present service account tokens.

The fixture `shared_cluster` is a running cluster. Its `inside` returns a runner for the `holdfast`
CLI in a new namespace (`namespaced` below). The REST API listens on `cluster.port - 1`.
"""

from __future__ import annotations

import base64
import ssl
from contextlib import closing
from http.client import HTTPSConnection

from holdfast.api import kubeconfig
from tests.support.hollow_cluster import HollowCluster

SECRET = """
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata: {name: %s, annotations: {kubernetes.io/service-account.name: %s}}
"""
BINDING = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ci}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: ci}]
"""
PROTOCOL = "base64url.bearer.authorization.k8s.io."
"""The prefix of the WebSocket subprotocol that carries a bearer token."""


def _get(cluster: HollowCluster, path: str, headers: dict[str, str]) -> tuple[int, str | None]:
    """Send a GET without a certificate, and return the status and negotiated subprotocol."""
    tls = ssl.create_default_context(cadata=kubeconfig.load((cluster.kubeconfig,)).ca_pem.decode())
    with closing(
        HTTPSConnection("127.0.0.1", cluster.port - 1, context=tls, timeout=30)
    ) as connection:
        connection.request("GET", path, headers=headers)
        with connection.getresponse() as response:
            return response.status, response.getheader("Sec-WebSocket-Protocol")


def _status(cluster: HollowCluster, authorization: str) -> int:
    """Return the HTTP status of a GET of /api with this Authorization header."""
    return _get(cluster, "/api", {"Authorization": authorization})[0]


def _watch(cluster: HollowCluster, *protocols: str) -> tuple[int, str | None]:
    """Open a watch over a WebSocket, and return the status and the negotiated subprotocol."""
    headers = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(bytes(16)).decode(),
        "Sec-WebSocket-Protocol": ", ".join(protocols),
    }
    return _get(cluster, f"/api/v1/namespaces/{cluster.namespace}/serviceaccounts?watch=1", headers)


def _token_in_secret(cluster: HollowCluster, name: str) -> str:
    """Create a token Secret and return its token. In base64, a JWT starts with "ZXlK"."""
    cluster.apply(SECRET % (name, "ci"))
    encoded = cluster.eventually("ZXlK", "get", "secret", name, "-o", "jsonpath={.data.token}")
    return base64.b64decode(encoded).decode()


def test_the_scheme_is_case_insensitive(shared_cluster: HollowCluster) -> None:
    namespaced = shared_cluster.inside("token-scheme")
    namespaced.run("create", "serviceaccount", "ci")
    token = namespaced.run("create", "token", "ci").strip()
    statuses = [
        _status(namespaced, f"{scheme} {token}") for scheme in ("bearer", "BEARER", "Basic")
    ]
    assert statuses == [200, 200, 401]


def test_a_token_is_valid_while_its_secret_and_account_exist(shared_cluster: HollowCluster) -> None:
    namespaced = shared_cluster.inside("token-secrets")
    namespaced.run("create", "serviceaccount", "ci")
    first, second = (f"Bearer {_token_in_secret(namespaced, name)}" for name in ("first", "second"))
    assert [_status(namespaced, first), _status(namespaced, second)] == [200, 200]
    namespaced.run("delete", "secret", "first")
    assert [_status(namespaced, first), _status(namespaced, second)] == [401, 200]
    new_header = f"Bearer {_token_in_secret(namespaced, 'first')}"
    assert [_status(namespaced, first), _status(namespaced, new_header)] == [401, 200]
    namespaced.run(
        "label", "secret", "first", "kubernetes.io/legacy-token-invalid-since=2020-01-01"
    )
    assert _status(namespaced, new_header) == 401
    namespaced.run("delete", "serviceaccount", "ci")
    assert _status(namespaced, second) == 401
    namespaced.run("wait", "--for=delete", "secret/second", "--timeout=30s")
    stderr = namespaced.refused("apply", "-f", "-", stdin=SECRET % ("nameless", '""'))
    assert "metadata.annotations[kubernetes.io/service-account.name]: Required" in stderr


def test_a_browser_sends_its_token_as_a_subprotocol(shared_cluster: HollowCluster) -> None:
    namespaced = shared_cluster.inside("token-protocol")
    namespaced.run("create", "serviceaccount", "ci")
    namespaced.run("apply", "-f", "-", stdin=BINDING)
    token = namespaced.run("create", "token", "ci").strip().encode()
    protocol = PROTOCOL + base64.urlsafe_b64encode(token).decode().rstrip("=")
    assert _watch(namespaced, protocol, "base64.binary.k8s.io") == (101, "base64.binary.k8s.io")
    # A request must offer exactly one valid token, and at least one other subprotocol.
    for invalid in ((protocol,), (protocol, protocol, "v4"), (PROTOCOL + "!", "v4"), ("v4",)):
        assert _watch(namespaced, *invalid) == (401, None)
