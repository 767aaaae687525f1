"""Scrape hollow nodes through the node proxy and through the kubelet port, on loopback.

The control node, the relay and TLS are real. Each test node listens on a free port of 127.0.0.1.
"""

from __future__ import annotations

import asyncio
import random
import socket
import ssl
from contextlib import AsyncExitStack, suppress
from dataclasses import replace

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from holdfast.api import kubeconfig
from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestSpec
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rbac.v1 import rbac_pb2 as rbac
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc, node_metrics_pb2_grpc
from holdfast.api.tls import bootstrap, tokens
from holdfast.api.transport import tls_contexts
from holdfast.api.transport.status import RpcError
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.node import hollow
from holdfast.node.main import HOLLOW_CAPACITY
from holdfast.node.metrics import relay
from holdfast.node.timers import SteadyClock, TimerHeap
from holdfast.node.uplink.link import StartupMilestones
from holdfast.runtime.hollow import HollowMachine, HollowTimings, consecutive_addresses
from tests.node.fleet_pods import pod, ready
from tests.support.async_waiting import until
from tests.support.ports import free_port


class ScrapedCluster:
    """A control node, to which tests add nodes."""

    def __init__(self, stack, config):
        self.stack, self.config = stack, config
        self.endpoint = kubeconfig.load((config.kubeconfig,))
        self.admin = Client.connect(self.endpoint)
        stack.push_async_callback(self.admin.close)

    async def add_node(self, name, claimed_port=0):
        """Start a node, and return the URL of its kubelet port and its credentials."""
        access = cluster_pb2_grpc.AccessStub(self.admin.channel)
        token = (await access.CreateToken(cluster_pb2.CreateTokenRequest())).token
        target = tokens.parse_target(f"{token}@127.0.0.1:{self.config.port + 1}")
        endpoint = await bootstrap.join(target, name)
        client = Client.connect(endpoint)
        self.stack.push_async_callback(client.close)
        listener = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.setblocking(False)
        port = listener.getsockname()[1]
        info = hollow.hollow_node_info(0, name, HOLLOW_CAPACITY, "v")
        info = replace(info, internal_ip="127.0.0.1", kubelet_port=claimed_port or port)
        timers, milestones, rng = TimerHeap(SteadyClock()), StartupMilestones(), random.Random(1)
        timers.run_on_loop()
        self.stack.callback(timers.stop)
        milestones.inventory_taken.set()
        machine = HollowMachine(rng, consecutive_addresses(hollow.FIRST_ADDRESS))
        timings = HollowTimings().faster(100)
        node = hollow.HollowNode(client, info, machine, timers, timings, rng, milestones)
        self.stack.push_async_callback(node.writer.stop)
        for work in (node.uplink.run(), relay.serve([listener], client)):
            self.stack.push_async_callback(cancel, asyncio.create_task(work))
        await milestones.registered.wait()

        async def can_be_scraped():
            endpoints = (await self.admin.get("nodes", name)).status.daemonEndpoints
            return endpoints.kubeletEndpoint.Port and node.uplink.session.connected

        await until(can_be_scraped, "the node's port and session")
        return f"https://127.0.0.1:{port}", endpoint

    async def token(self, name, resource="", nodes=()):
        """Return the token of a new service account that may get `resource` of these nodes."""
        meta = {"name": name}
        await self.admin.create("serviceaccounts", core.ServiceAccount(metadata=meta), "default")
        if resource:
            role = rbac.ClusterRole(metadata=meta)
            role.rules.add(verbs=["get"], apiGroups=[""], resources=[resource], resourceNames=nodes)
            binding = rbac.ClusterRoleBinding(
                metadata=meta, roleRef={"kind": "ClusterRole", "name": name}
            )
            binding.subjects.add(kind="ServiceAccount", name=name, namespace="default")
            await self.admin.create("clusterroles.rbac.authorization.k8s.io", role)
            await self.admin.create("clusterrolebindings.rbac.authorization.k8s.io", binding)
        return (await self.admin.account_token(name, "default", TokenRequestSpec())).token

    def tls(self, endpoint=None):
        """Return a context that verifies the server, and presents the endpoint's certificate."""
        context = ssl.create_default_context(cadata=self.endpoint.ca_pem.decode())
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if endpoint is not None:
            tls_contexts.load(context, endpoint.certificate_pem, endpoint.key_pem)
        return context

    async def get(self, url, token="", endpoint=None, method="GET", **headers):
        """Return the status and the text of a response."""
        if token:
            headers["Authorization"] = f"Bearer {token}"
        async with (
            aiohttp.ClientSession() as session,
            session.request(method, url, headers=headers, ssl=self.tls(endpoint)) as response,
        ):
            return response.status, await response.text()


async def cancel(task):
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


@pytest.fixture
async def cluster(tmp_path):
    rest_port = free_port()
    config = ControlConfig(
        tmp_path / "control", port=free_port(), rest_port=rest_port, kubeconfig=tmp_path / "config"
    )
    async with AsyncExitStack() as stack:
        await ControlNode(config, stack).start()
        yield ScrapedCluster(stack, config)


def samples(text, name):
    families = text_string_to_metric_families(text)
    return [sample for family in families for sample in family.samples if sample.name == name]


async def test_both_ways_serve_the_metrics_of_a_pod(cluster):
    url, _ = await cluster.add_node("one")
    proxy = f"https://127.0.0.1:{cluster.config.rest}/api/v1/nodes/one/proxy"
    await cluster.admin.create("pods", pod(0), "default")

    async def is_ready():
        return ready(await cluster.admin.get("pods", "web-0", "default"))

    await until(is_ready, "the pod to be ready")
    direct_token = await cluster.token("direct", "nodes/metrics")
    proxy_token = await cluster.token("proxied", "nodes/proxy")
    for base, token in ((url, direct_token), (proxy, proxy_token)):
        _, text = await cluster.get(f"{base}/metrics", token)
        assert samples(text, "kubelet_running_pods")[0].value == 1
        _, text = await cluster.get(f"{base}/metrics/cadvisor", token)
        labels = [sample.labels for sample in samples(text, "container_cpu_usage_seconds_total")]
        assert ("web-0", "main", "any:1") in {
            (item.get("pod"), item.get("container"), item.get("image")) for item in labels
        }
        _, text = await cluster.get(f"{base}/metrics/resource", token, **{"Accept-Encoding": ""})
        assert samples(text, "node_memory_working_set_bytes")[0].timestamp
    assert (await cluster.get(f"{proxy}/metrics", direct_token))[0] == 403


async def test_the_port_serves_only_metrics_and_only_with_permission(cluster):
    url, node_endpoint = await cluster.add_node("one")
    admin = cluster.endpoint
    assert (await cluster.get(f"{url}/metrics"))[0] == 401
    assert (await cluster.get(f"{url}/metrics", "invalid"))[0] == 401
    for token in (await cluster.token("a"), await cluster.token("b", "nodes/metrics", ["two"])):
        assert (await cluster.get(f"{url}/metrics", token))[0] == 403
    assert (await cluster.get(f"{url}/metrics", endpoint=node_endpoint))[0] == 403
    assert (await cluster.get(f"{url}/metrics", endpoint=admin))[0] == 200
    assert (await cluster.get(f"{url}/api/v1/secrets", endpoint=admin))[0] == 403
    assert (await cluster.get(f"{url}/metrics", endpoint=admin, method="POST"))[0] == 405
    assert (await cluster.get(f"{url}/metrics", endpoint=admin, Host="127.0.0.1:6443"))[0] == 421


async def test_the_health_check_needs_its_own_permission_or_that_of_the_proxy(cluster):
    url, _ = await cluster.add_node("one")
    assert (await cluster.get(f"{url}/healthz"))[0] == 401
    for subresource, expected in (("healthz", 200), ("proxy", 200), ("metrics", 403)):
        token = await cluster.token(subresource, f"nodes/{subresource}")
        assert (await cluster.get(f"{url}/healthz", token))[0] == expected


async def test_head_is_authorized_like_get(cluster):
    url, _ = await cluster.add_node("one")
    allowed, denied = await cluster.token("a", "nodes/metrics"), await cluster.token("b")
    for token, expected in (("", 401), (denied, 403), (allowed, 200)):
        assert await cluster.get(f"{url}/metrics", token, method="HEAD") == (expected, "")


async def test_a_scraper_keeps_its_connection_and_bad_input_ends_it(cluster):
    url, _ = await cluster.add_node("one")
    port = int(url.rpartition(":")[2])
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", port, ssl=cluster.tls(cluster.endpoint)
    )
    assert writer.get_extra_info("peercert")["subjectAltName"] == (("IP Address", "127.0.0.1"),)
    for _ in range(3):
        writer.write(b"GET /metrics HTTP/1.1\r\nHost: one\r\n\r\n")
        await reader.readuntil(b'actual_state_of_world"} 0\n')
    writer.write(b"not HTTP\r\n\r\n")
    assert await reader.read() == b""
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()


async def test_a_node_gets_no_certificate_for_the_port_of_another_server(cluster):
    url, _ = await cluster.add_node("one")
    for name, port in (("two", int(url.rpartition(":")[2])), ("three", cluster.config.rest)):
        claimant_url, _ = await cluster.add_node(name, claimed_port=port)
        with pytest.raises(aiohttp.ClientConnectorError):
            await cluster.get(f"{claimant_url}/healthz")


async def test_only_nodes_may_relay(cluster):
    call = node_metrics_pb2_grpc.KubeletRelayStub(cluster.admin.channel).Connect()
    with pytest.raises(RpcError, match="only nodes may relay"):
        await call.read()


async def test_connections_beyond_the_limit_are_closed(cluster, monkeypatch):
    monkeypatch.setattr(relay, "FIRST_BYTES_S", 600.0)
    url, _ = await cluster.add_node("one")
    address = "127.0.0.1", int(url.rpartition(":")[2])
    limit = relay.CONNECTIONS_PER_CLIENT_MAX
    connections = [await asyncio.open_connection(*address) for _ in range(limit + 1)]
    assert await connections[-1][0].read() == b""
    assert not connections[0][0].at_eof()
    for _, writer in connections:
        writer.close()
        await writer.wait_closed()


def test_a_taken_or_disabled_port_gives_no_listener():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for port in (taken.getsockname()[1], 0):
            with relay.listen(["127.0.0.1"], port) as listeners:
                assert not listeners
