"""Tests that open streams end when their access is revoked, on real control nodes (promise I15)."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass

import aiohttp
import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.rpc.v1 import resources_pb2, resources_pb2_grpc, sessions_pb2_grpc
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport.status import EOF, RpcError, StatusCode
from holdfast.runtime.hollow_processes import ECHO_PORT
from tests.control.dashboard.browser import Browser, browser_at
from tests.integration.workers.nodes import control_node
from tests.support import hollow_cluster

END_S = 25
"""Less than the interval at which a watch checks whether its credentials have expired."""
POD = """
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {containers: [{name: web, image: web, stdin: true}]}
"""
_numbers = itertools.count()
_CODES = {StatusCode.UNAUTHENTICATED: 401, StatusCode.PERMISSION_DENIED: 403}


@pytest.fixture(scope="module")
def control_plane(tmp_path_factory):
    """Yield a cluster, and the ports of its leader and of a follower that has an API worker."""
    directory = tmp_path_factory.mktemp("cluster")
    with hollow_cluster.hollow_cluster(directory) as cluster:
        join = re.findall(r"--join (\S+)", cluster.run("member", "add"))[0]
        with control_node(directory / "second", 1, "--name", "second", "--join", join) as second:
            yield cluster, {"leader": cluster.port, "follower": second.cli.port}


@dataclass
class User:
    """The ServiceAccount "ann", which may edit a namespace with the pod "web"."""

    cluster: hollow_cluster.HollowCluster
    browser: Browser
    client: Client
    token: str
    streams: contextlib.AsyncExitStack

    async def administer(self, command: str) -> str:
        return await asyncio.to_thread(self.cluster.run, *command.split())

    async def get(self, path: str, **headers: str) -> aiohttp.ClientResponse:
        url = f"/api/v1/namespaces/{self.cluster.namespace}/{path}"
        headers = {"Authorization": f"Bearer {self.token}", **headers}
        response = await self.streams.enter_async_context(
            self.browser.http.get(url, headers=headers)
        )
        assert response.status == 200, await response.text()
        return response

    async def echoing_socket(self, path: str) -> aiohttp.ClientWebSocketResponse:
        socket = await self.streams.enter_async_context(
            self.browser.http.ws_connect(
                f"/api/v1/namespaces/{self.cluster.namespace}/pods/web/{path}",
                headers={"Authorization": f"Bearer {self.token}"},
                protocols=["v4.channel.k8s.io"],
            )
        )
        await echo(socket)
        return socket


async def echo(socket: aiohttp.ClientWebSocketResponse) -> None:
    await socket.send_bytes(b"\0hello")
    while (await socket.receive_bytes())[1:] != b"hello":
        pass


async def final_code(call) -> int:
    with pytest.raises(RpcError) as ended:
        await drain(call)
    return _CODES[ended.value.code()]


async def drain(call) -> None:
    while await call.read() is not EOF:
        pass


async def last_event(watch: aiohttp.ClientResponse) -> dict:
    async with asyncio.timeout(END_S):
        return json.loads((await watch.read()).splitlines()[-1])["object"]


def prepare(cluster: hollow_cluster.HollowCluster) -> tuple[hollow_cluster.HollowCluster, str]:
    cluster = cluster.inside(f"team-{next(_numbers)}")
    cluster.run("create", "serviceaccount", "ann")
    bind(cluster, "ann")
    cluster.run("apply", "-f", "-", stdin=POD)
    cluster.eventually("Running", "get", "pod", "web")
    return cluster, cluster.run("create", "token", "ann").strip()


def bind(cluster: hollow_cluster.HollowCluster, name: str, account: str = "ann") -> None:
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": name},
        "roleRef": {"kind": "ClusterRole", "name": "edit"},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": cluster.namespace}],
    }
    cluster.run("apply", "-f", "-", stdin=json.dumps(binding))


@pytest.fixture(params=["leader", "follower"])
async def user(request, control_plane) -> AsyncIterator[User]:
    cluster, token = await asyncio.to_thread(prepare, control_plane[0])
    port, ca_pem = control_plane[1][request.param], kubeconfig.load((cluster.kubeconfig,)).ca_pem
    async with contextlib.AsyncExitStack() as stack:
        browser = await stack.enter_async_context(browser_at(port - 1, cluster.kubeconfig))
        client = Client.connect(Endpoint((f"127.0.0.1:{port + 1}",), ca_pem, token=token))
        stack.push_async_callback(client.close)
        while await browser.user(token) == 401:  # noqa: ASYNC110  # A follower may lag behind.
            await asyncio.sleep(0.02)
        await client.get("pods", "web", cluster.namespace)
        yield User(cluster, browser, client, token, stack)


revocations = pytest.mark.parametrize(
    ("revocation", "code"), [("delete rolebinding ann", 403), ("delete serviceaccount ann", 401)]
)


@revocations
async def test_rest_streams_end(user: User, revocation: str, code: int) -> None:
    watch = await user.get("secrets?watch=1")
    shells = [
        await user.echoing_socket(f"{path}&stdin=1&stdout=1")
        for path in ("exec?command=cat", "attach?container=web")
    ]
    forward = await user.echoing_socket(f"portforward?ports={ECHO_PORT}")
    log = await user.streams.enter_async_context(
        user.browser.http.ws_connect(
            f"/api/v1/namespaces/{user.cluster.namespace}/pods/web/log?follow=1",
            headers={"Authorization": f"Bearer {user.token}"},
        )
    )
    await user.administer(revocation)
    assert (await last_event(watch))["code"] == code
    async with asyncio.timeout(END_S):
        for shell in shells:
            assert "ann" in (status := (await shell.receive_bytes()).decode()) or "token" in status
        for socket in (*shells, forward, log):
            async for _ in socket:
                pass


@revocations
async def test_grpc_streams_end(user: User, revocation: str, code: int) -> None:
    client, namespace = user.client, user.cluster.namespace
    request = resources_pb2.WatchRequest(resource="secrets", namespace=namespace)
    calls = [
        resources_pb2_grpc.ResourcesStub(client.channel).Watch(request, metadata=client.metadata())
    ]
    await calls[0].read()
    await client.find_leader()
    pods, pod = sessions_pb2_grpc.PodsStub(client.channel), {"namespace": namespace, "pod": "web"}
    calls.append(pods.Logs(wire.LogsRequest(follow=True, **pod), metadata=client.metadata()))
    for method, message, options in (
        (pods.Exec, wire.ExecMessage, {"command": ["cat"], "stdin": True}),
        (pods.Attach, wire.AttachMessage, {"stdin": True}),
        (pods.PortForward, wire.PortForwardMessage, {"port": ECHO_PORT}),
    ):
        calls.append(call := method(metadata=client.metadata()))
        await call.write(message(request=pod | options))
        await call.write(message(frame={"channel": wire.STDIN, "data": b"hello"}))
        await call.read()
    await user.administer(revocation)
    async with asyncio.timeout(END_S):
        assert [await final_code(call) for call in calls] == [code] * 5


async def test_a_stream_lasts_while_any_binding_allows_it(user: User) -> None:
    watch = await user.get("configmaps?watch=1&fieldSelector=metadata.name=later")
    shell = await user.echoing_socket("exec?command=cat&stdin=1&stdout=1")
    await asyncio.to_thread(bind, user.cluster, "second")
    await user.administer("delete rolebinding ann")
    await user.administer("create configmap later")
    assert json.loads(await watch.content.readline())["type"] == "ADDED"
    await echo(shell)
    await asyncio.to_thread(bind, user.cluster, "second", "somebody-else")
    assert (await last_event(watch))["code"] == 403


async def test_a_watch_ends_with_the_right_to_impersonate(user: User) -> None:
    await asyncio.to_thread(bind, user.cluster, "bob", "bob")
    await user.get("secrets")  # The follower catches up.
    bob = f"system:serviceaccount:{user.cluster.namespace}:bob"
    watch = await user.get("secrets?watch=1", **{"Impersonate-User": bob})
    await user.administer("delete rolebinding ann")
    assert "cannot impersonate" in (await last_event(watch))["message"]


async def test_a_dashboard_page_loses_its_subscriptions_and_then_its_socket(user: User) -> None:
    pods = {"resource": "pods", "namespace": user.cluster.namespace}
    async with user.browser.page(user.token) as page:
        remaining = set()
        for request in ({"table": pods}, {"object": {**pods, "name": "web"}}):
            remaining.add(number := await page.send(**request))
            await page.until(number, bool)
        await user.administer("delete rolebinding ann")
        async with asyncio.timeout(END_S):
            while remaining:
                if "error" in (reply := await page.socket.receive_json()):
                    assert reply["error"]["code"] == 403
                    remaining.remove(reply["id"])
            await user.administer("delete serviceaccount ann")
            async for _ in page.socket:
                pass
        assert page.socket.close_code == 4401


async def test_signing_out_of_the_dashboard_ends_the_sessions_streams(user: User) -> None:
    token = await user.browser.sign_in(user.cluster)
    await user.get("secrets")  # The follower catches up.
    watch = await user.get("secrets?watch=1", Authorization=f"Bearer {token}")
    await user.browser.post("logout", token)
    assert (await last_event(watch))["code"] == 401
