"""Test that malformed and excessive REST requests get clear errors and do not starve others.

A second client is served throughout. Its latencies are printed (`pytest -rP`) but not asserted.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl

import pytest
from aiohttp import ClientSession, TCPConnector
from yarl import URL

from bench.rest import admin
from tests.clients.neighbour import beside
from tests.support.hollow_cluster import HollowCluster

NAMESPACE_PATH = "/api/v1/namespaces/default"
CONFIG_MAPS = f"{NAMESPACE_PATH}/configmaps"
JSON, YAML, PROTOBUF = (
    f"application/{name}" for name in ("json", "yaml", "vnd.kubernetes.protobuf")
)
IDLE_CONNECTIONS = 5_000
"""The number of idle connections."""
CONCURRENCY, OBJECTS, ROUNDS = 50, 200, 4
SLOW_CLIENTS = 100
"""The number of clients that stall in the middle of a request body."""
LARGE_BYTES = 100 << 20


class RestApi:
    """The REST API of a control node."""

    def __init__(self, shared_cluster: HollowCluster) -> None:
        self._kubeconfig = shared_cluster.kubeconfig
        self.port, self._admin = admin(shared_cluster.kubeconfig)
        self._anonymous_tls = ssl.create_default_context()
        self._anonymous_tls.check_hostname, self._anonymous_tls.verify_mode = False, ssl.CERT_NONE

    def web(self, token: str = "") -> ClientSession:
        """Return a session that uses `token`, or the administrator's certificate if it is empty."""
        return ClientSession(
            f"https://127.0.0.1:{self.port}",
            connector=TCPConnector(ssl=self._anonymous_tls if token else self._admin, limit=0),
            headers={"Authorization": f"Bearer {token}"} if token else {},
        )

    async def token(self, name: str) -> str:
        """Create a service account that can edit its namespace, and return its token."""
        account = {"kind": "ServiceAccount", "name": name, "namespace": "default"}
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"}
        binding = {"metadata": {"name": name}, "subjects": [account], "roleRef": role}
        bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
        async with self.web() as web:
            for path, body in (
                (f"{NAMESPACE_PATH}/serviceaccounts", {"metadata": {"name": name}}),
                (bindings, binding),
                (f"{NAMESPACE_PATH}/serviceaccounts/{name}/token", {}),
            ):
                async with web.post(path, json=body) as response:
                    tree = await response.json()
                    assert response.status == 201, tree
        return str(tree["status"]["token"])

    async def open(self, *, tls: bool = True) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a raw connection."""
        return await asyncio.open_connection(
            "127.0.0.1", self.port, ssl=self._anonymous_tls if tls else None
        )

    def beside(self, description: str, token: str) -> contextlib.AbstractAsyncContextManager[None]:
        """Run the well-behaved client, which authenticates with `token`, during the block."""
        return beside(description, self._kubeconfig, token)


@pytest.fixture(scope="module")
def rest_api(shared_cluster: HollowCluster) -> RestApi:
    """Return the REST API of the running cluster."""
    return RestApi(shared_cluster)


@pytest.fixture(scope="module")
def tokens(rest_api: RestApi) -> tuple[str, str]:
    """Return the tokens of the misbehaving client and the well-behaved one."""

    async def issue_tokens() -> tuple[str, str]:
        return await rest_api.token("clumsy"), await rest_api.token("neighbour")

    return asyncio.run(issue_tokens())


BODIES: dict[str, tuple[str, bytes, str]] = {
    "half": (JSON, b'{"data":', "not JSON"),
    "no object": (JSON, b"[7]", "the body is not an object"),
    "empty": (JSON, b"", "not JSON"),
    "no text": (JSON, b'{"data":{"a":"\xff"}}', "UTF-8"),
    "deep": (JSON, b'{"a":' * 100_000, "nested deeper than 100"),
    "deep YAML": (YAML, b"[" * 100_000, "nested deeper than 100"),
    "tabs": (YAML, b"data:\n\ta: b", "YAML does not allow tabs"),
    "two documents": (YAML, b"a: b\n---\na: b", "holds 2 documents"),
    "laughs": (YAML, b"a: &a [x,x,x]\nb: &b [*a,*a]\nc: [" + b"*b," * 100_000 + b"]", "aliases"),
    "no magic": (PROTOBUF, b"abc", "lacks the Kubernetes protobuf prefix"),
    "damaged": (PROTOBUF, b"k8s\0" + b"\xff" * 100, "not valid protobuf"),
    "damaged inside": (PROTOBUF, b"k8s\0\x12\x03\xff\xff\xff", "ConfigMap"),
}
"""Malformed bodies by name, as (content type, body, expected part of the error).

"half" is truncated JSON, and "no text" is invalid UTF-8. "laughs" is a "billion laughs" alias bomb,
and "no magic" lacks the protobuf prefix.
"""
PATHS: dict[str, tuple[int, str]] = {
    f"{CONFIG_MAPS}/%00": (404, "not found"),
    f"{CONFIG_MAPS}/a%00b": (404, "not found"),
    f"{CONFIG_MAPS}/..%2f..%2fsecrets": (404, ""),
    f"{CONFIG_MAPS}/%2e%2e": (404, ""),
    f"{CONFIG_MAPS}/%ff%fe": (404, ""),
    f"{CONFIG_MAPS}/%E2%80%AE%F0%9F%92%A5": (404, "not found"),
    f"{CONFIG_MAPS}/%zz": (404, ""),
    f"{CONFIG_MAPS}/{'x' * 10_000}": (404, "not found"),
    f"{CONFIG_MAPS}//": (200, "ConfigMapList"),
    "/api/v1/namespaces/%00/configmaps": (403, "forbidden"),
    "/api/v1/namespaces/..%2fkube-system/secrets": (404, ""),
    "/apis/%00/v1/x": (404, ""),
    f"{CONFIG_MAPS}?limit=%00": (400, "limit must be a whole number"),
    f"{CONFIG_MAPS}?limit=1e9": (400, "limit must be a whole number"),
    f"{CONFIG_MAPS}?labelSelector=%00": (400, ""),
    f"{CONFIG_MAPS}?labelSelector={'a,' * 10_000}": (400, ""),
    f"{CONFIG_MAPS}?fieldSelector=x%3D%3D%3D": (400, ""),
    f"{CONFIG_MAPS}?continue=%00": (400, "continue"),
    f"{CONFIG_MAPS}?resourceVersion=-1": (400, "resourceVersion"),
    f"{CONFIG_MAPS}?watch=perhaps": (400, "watch must be true or false"),
}
"""Odd paths, with the expected status and part of the response."""
INVALID_TOKENS = ("x", "a.b.c", "\u00ff", "ey" * 20_000, "a b", "..", "eyJhbGciOiJub25lIn0.e30.")


async def test_malformed_requests_get_clear_errors(
    rest_api: RestApi, tokens: tuple[str, str]
) -> None:
    failures = {}
    async with rest_api.beside("malformed requests", tokens[1]), rest_api.web(tokens[0]) as web:
        for name, (content_type, body, part) in BODIES.items():
            async with web.post(
                CONFIG_MAPS, data=body, headers={"Content-Type": content_type}
            ) as response:
                text = await response.text()
                if response.status != 400 or part not in text:
                    failures[name] = response.status, text[:200]
        for path, (status, part) in PATHS.items():
            async with web.get(URL(path, encoded=True)) as response:
                text = await response.text()
                if response.status != status or part not in text:
                    failures[path[:80]] = response.status, text[:200]
        for token in INVALID_TOKENS:
            async with web.get(
                CONFIG_MAPS, headers={"Authorization": f"Bearer {token}"}
            ) as response:
                if response.status != 401:
                    failures[token[:40]] = response.status, await response.text()
    assert failures == {}


async def test_large_bodies_and_slow_clients(rest_api: RestApi, tokens: tuple[str, str]) -> None:
    head = f"{CONFIG_MAPS} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {tokens[0]}\r\n"
    opened = []
    async with rest_api.beside("100 MB, slow readers and writers", tokens[1]):
        reader, writer = await rest_api.open()
        writer.write(f"POST {head}Content-Length: {LARGE_BYTES}\r\n\r\n".encode())
        with contextlib.suppress(ConnectionError):
            for _ in range(LARGE_BYTES >> 20):
                writer.write(b" " * (1 << 20))
                await writer.drain()
        assert b" 413 " in await reader.readline()
        writer.close()
        for _ in range(SLOW_CLIENTS):
            reader, writer = await rest_api.open()
            writer.write(f"POST {head}Content-Type: {JSON}\r\nContent-Length: 9\r\n\r\n{{".encode())
            opened.append(writer)
        async with rest_api.web(tokens[0]) as web, web.get(CONFIG_MAPS) as response:
            assert response.status == 429  # only the same user is throttled
    for writer in opened:
        writer.transport.abort()


async def test_idle_connections_do_not_block_others(
    rest_api: RestApi, tokens: tuple[str, str]
) -> None:
    async with rest_api.beside(f"{IDLE_CONNECTIONS} connections", tokens[1]):
        opened = [await rest_api.open(tls=False) for _ in range(IDLE_CONNECTIONS)]
    for _, writer in opened:
        writer.transport.abort()


async def test_many_concurrent_lists_do_not_block_others(
    rest_api: RestApi, tokens: tuple[str, str]
) -> None:
    async with rest_api.web(tokens[0]) as web:

        async def create(number: int) -> int:
            body = {"metadata": {"name": f"filler-{number}"}, "data": {"text": "x" * 1000}}
            async with web.post(CONFIG_MAPS, json=body) as response:
                return response.status

        async def list_all() -> int:
            async with web.get(CONFIG_MAPS) as response:
                await response.read()
                return response.status

        async with rest_api.beside(f"{CONCURRENCY} lists at a time", tokens[1]):
            for number in range(0, OBJECTS, CONCURRENCY):
                created = await asyncio.gather(*map(create, range(number, number + CONCURRENCY)))
                assert set(created) == {201}
            for _ in range(ROUNDS):
                assert set(await asyncio.gather(*(list_all() for _ in range(CONCURRENCY)))) == {200}
