"""Measure how fast Services are programmed into the kernel, and how fast cluster DNS answers.

The benchmark needs root and runs in its own network namespace. It first syncs 1,000 Services of
three endpoints each with iptables, then changes one Service's endpoints at a time, timing each
change until the kernel accepts it.

It then runs a real control node and netproxy in each mode, with Services of ten endpoints: 10,000
with nftables, and 1,000 with iptables, which cannot load more. It measures the full load, the time
from an endpoint's change at the API until a connection reaches the new endpoint, the time to
connect, and netproxy's memory.

For DNS, one client keeps 32 UDP queries in flight on loopback for names that are in memory. The
DNS server and the client share one process.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any

import dns.message
import uvloop

from bench.programs import enter_new_network_namespace, program, run_ip
from bench.results import emit
from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc
from holdfast.api.tls import bootstrap, credentials, tokens
from holdfast.netproxy import modes
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, SERVICES, ProxyState
from holdfast.netproxy.config import ProxyMode
from holdfast.netproxy.dns.server import DnsServer
from holdfast.netproxy.dns.upstream import UpstreamResolver
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.forwarding import SERVICE_LABEL, Forwarding, ProxySite
from holdfast.netproxy.iptables.backend import IptablesFilter
from holdfast.netproxy.iptables.kernel import KernelTool
from holdfast.netproxy.routes import kernel

COUNT = 1000
CHANGES = 50
QUERIES = 20_000
IN_FLIGHT = 32
RUNS = 3
SITE = ProxySite("10.244.0.0/16", "10.96.0.0/16", "10.244.1.0/24", "10.96.0.10")
"""The node's network settings: cluster CIDR, Service CIDR, pod CIDR and DNS address."""
PORT = 5353
SERVICE_COUNTS = {ProxyMode.NFTABLES: 10_000, ProxyMode.IPTABLES: 1000}
ENDPOINTS = 10
API_CHANGES = 200
CONNECTIONS = 2000
NODE_IP = "10.99.0.1"
WAIT_S = 300.0


def service(number: int) -> core.Service:
    message = core.Service()
    message.metadata.namespace, message.metadata.name = "default", f"s{number}"
    message.spec.clusterIP = f"10.96.{1 + number // 250}.{1 + number % 250}"
    message.spec.ports.add(name="http", port=80, protocol="TCP")
    return message


def endpoints(number: int, shift: int = 0, count: int = 3) -> discovery.EndpointSlice:
    endpoint_slice = discovery.EndpointSlice(addressType="IPv4")
    endpoint_slice.metadata.namespace, endpoint_slice.metadata.name = "default", f"s{number}-1"
    endpoint_slice.metadata.labels[SERVICE_LABEL] = f"s{number}"
    endpoint_slice.ports.add(name="http", port=8080, protocol="TCP")
    for host in range(count):
        address = f"10.244.{number % 250}.{1 + (number // 250 * count + host + shift) % 250}"
        endpoint = endpoint_slice.endpoints.add(
            addresses=[address], nodeName=f"node-{number % 250}"
        )
        endpoint.conditions.ready = endpoint.conditions.serving = True
        pod = endpoint.targetRef
        pod.kind, pod.namespace, pod.name = "Pod", "default", f"s{number}-5d4f8b9c7-{host:05}"
        pod.uid = f"{number:08}-0000-0000-0000-{host:012}"
    return endpoint_slice


def build_state(count: int = COUNT, endpoint_count: int = 3) -> ProxyState:
    state = ProxyState(
        DnsZone("cluster.local", (SITE.cluster_cidr, SITE.service_cidr), SITE.dns_address)
    )
    for number in range(count):
        state.put(SERVICES, service(number))
        state.put(ENDPOINT_SLICES, endpoints(number, count=endpoint_count))
    return state


async def rules() -> None:
    """Measure a full iptables sync, and single endpoint changes."""
    full_sync_ms, change_ms = [], []
    for _ in range(RUNS):
        state, packet_filter = build_state(), IptablesFilter(KernelTool())
        start = time.perf_counter()
        await packet_filter.apply(Forwarding(SITE, state.ports))
        full_sync_ms.append(1000 * (time.perf_counter() - start))
        for change in range(CHANGES):
            start = time.perf_counter()
            state.put(ENDPOINT_SLICES, endpoints(change * 7 % COUNT, shift=1 + change % 3))
            await packet_filter.apply(Forwarding(SITE, state.ports))
            change_ms.append(1000 * (time.perf_counter() - start))
        await packet_filter.remove()
    emit("netproxy.services_1000_whole_ms", full_sync_ms, "ms")
    percentiles = statistics.quantiles(change_ms, n=100)
    emit("netproxy.endpoint_change_at_1000_p50_ms", percentiles[49], "ms")
    emit("netproxy.endpoint_change_at_1000_p99_ms", percentiles[98], "ms")


def endpoint_reached(server: socket.socket, address: str) -> str:
    """Connect to a Service, and return the address of the endpoint that got the connection.

    `server` listens on the addresses of all endpoints.
    """
    with socket.create_connection((address, 80), WAIT_S), server.accept()[0] as peer:
        return str(peer.getsockname()[0])


async def full_load(mode: ProxyMode, count: int, server: socket.socket) -> None:
    """Measure a full load, and the time to connect with one Service and with all of them."""
    ports = build_state(count, ENDPOINTS).ports
    for loaded in (ports[-1:], ports):
        packet_filter = modes.filter_for(mode)
        start, cpu_start = time.perf_counter(), sum(os.times()[:4])
        await packet_filter.apply(Forwarding(SITE, loaded))
        if loaded is ports:
            emit(f"netproxy.{mode}_full_load_{count}_s", time.perf_counter() - start, "s")
            emit(f"netproxy.{mode}_full_load_{count}_cpu_s", sum(os.times()[:4]) - cpu_start, "s")
        times_us = []
        for _ in range(CONNECTIONS):
            start = time.perf_counter()
            endpoint_reached(server, ports[-1].address)
            times_us.append(1e6 * (time.perf_counter() - start))
        emit(f"netproxy.{mode}_connect_at_{len(loaded)}_us", statistics.median(times_us), "us")
        await packet_filter.remove()


async def wait_for_listener(address: str, port: int) -> None:
    async with asyncio.timeout(WAIT_S):
        while True:
            with contextlib.suppress(OSError), socket.create_connection((address, port), 0.1):
                return
            await asyncio.sleep(0.05)


async def populate(client: Client, count: int, directory: Path) -> None:
    """Create the Services, and save a node's credentials in `directory`."""
    stub = cluster_pb2_grpc.AccessStub(client.channel)
    reply = await stub.CreateToken(cluster_pb2.CreateTokenRequest(uses=1), wait_for_ready=True)
    host, _, port = client.address.rpartition(":")
    target = tokens.JoinTarget(tokens.parse(reply.token), f"{host}:{int(port) + 1}")
    credentials.save(directory / "credentials", await bootstrap.join(target, "n1"))

    async def create(numbers: range) -> None:
        for number in numbers:
            await client.create(SERVICES, service(number), "default")
            await client.create(ENDPOINT_SLICES, endpoints(number, count=ENDPOINTS), "default")

    await asyncio.gather(*(create(range(first, count, IN_FLIGHT)) for first in range(IN_FLIGHT)))


async def change_endpoints(client: Client, number: int, server: socket.socket) -> float:
    """Replace a Service's endpoints, and return the milliseconds until a connection reaches one."""
    replacement = endpoints(number, shift=ENDPOINTS, count=ENDPOINTS)
    wanted = {endpoint.addresses[0] for endpoint in replacement.endpoints}
    address, start = service(number).spec.clusterIP, time.perf_counter()
    async with asyncio.timeout(WAIT_S):
        await client.update(ENDPOINT_SLICES, replacement)
        while endpoint_reached(server, address) not in wanted:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    return 1000 * (time.perf_counter() - start)


async def api_to_kernel(mode: ProxyMode, count: int, server: socket.socket, folder: Path) -> None:
    """Measure endpoint changes through a real control node and netproxy."""
    config, node = folder / "kubeconfig", folder / "node"
    node.mkdir()
    async with program("control", "--data-dir", f"{folder}/control", "--kubeconfig", str(config)):
        async with asyncio.timeout(WAIT_S):
            while not config.exists():  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        async with Client.connect(kubeconfig.load((config,))) as client:
            await populate(client, count, node)
            flags = ("--name", "n1", "--dir", str(node), "--node-ip", NODE_IP)
            async with program("netproxy", *flags, "--proxy-mode", mode) as proxy:
                start = time.perf_counter()
                await wait_for_listener(service(count - 1).spec.clusterIP, 80)
                server.accept()[0].close()
                emit(f"netproxy.{mode}_start_at_{count}_s", time.perf_counter() - start, "s")
                # An untimed change, which returns only after the first sync has ended.
                await change_endpoints(client, count - 1, server)
                cpu_start, times_ms = sum(proxy.cpu_times()[:4]), []
                for number in range(API_CHANGES):
                    await asyncio.sleep(0.05)
                    times_ms.append(await change_endpoints(client, number, server))
                cpu_ms = 1000 * (sum(proxy.cpu_times()[:4]) - cpu_start) / API_CHANGES
                status = await asyncio.to_thread(Path(f"/proc/{proxy.pid}/status").read_text)
    await modes.filter_for(mode).remove()
    percentiles = statistics.quantiles(times_ms, n=100)
    emit(f"netproxy.{mode}_api_to_kernel_at_{count}_p50_ms", percentiles[49], "ms")
    emit(f"netproxy.{mode}_api_to_kernel_at_{count}_p99_ms", percentiles[98], "ms")
    emit(f"netproxy.{mode}_change_at_{count}_cpu_ms", cpu_ms, "ms")
    peak_kb = int(status.partition("VmHWM:")[2].split()[0])
    emit(f"netproxy.{mode}_peak_memory_at_{count}_mb", peak_kb / 1024, "MB")


async def at_scale() -> None:
    """Measure both modes, with every pod address served by one socket on loopback."""
    run_ip(
        "link set lo up",
        f"address add {NODE_IP}/32 dev lo",
        f"route add local {SITE.cluster_cidr} dev lo",
        f"route add default dev lo src {NODE_IP}",
    )
    for mode, count in SERVICE_COUNTS.items():
        with socket.create_server(("", 8080)) as server, tempfile.TemporaryDirectory() as folder:
            await full_load(mode, count, server)
            await api_to_kernel(mode, count, server, Path(folder))


class DnsLoadClient(asyncio.DatagramProtocol):
    """A DNS client that keeps IN_FLIGHT queries outstanding until all are answered."""

    def __init__(self, questions: list[bytes]) -> None:
        self.left = iter(questions)
        self.waiting = len(questions)
        self.done = asyncio.Event()

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        for _ in range(IN_FLIGHT):
            transport.sendto(next(self.left))

    def datagram_received(self, _data: bytes, _address: Any) -> None:
        self.waiting -= 1
        if not self.waiting:
            self.done.set()
        question = next(self.left, None)
        if question is not None:
            self.transport.sendto(question)


async def names() -> None:
    """Measure the rate of DNS answers."""
    state = build_state()
    upstream = UpstreamResolver()
    server = DnsServer(state.zone, upstream)
    await kernel.add_address(SITE.dns_address)
    await server.start(SITE.dns_address, PORT)
    wires = [
        dns.message.make_query(f"s{number}.default.svc.cluster.local", "A", id=number).to_wire()
        for number in range(COUNT)
    ]
    questions = [wires[number % COUNT] for number in range(QUERIES)]
    rates = []
    for _ in range(RUNS):
        start = time.perf_counter()
        transport, load_client = await asyncio.get_running_loop().create_datagram_endpoint(
            lambda: DnsLoadClient(questions), remote_addr=(SITE.dns_address, PORT)
        )
        async with asyncio.timeout(60):
            await load_client.done.wait()
        transport.close()
        rates.append(QUERIES / (time.perf_counter() - start))
    await server.stop()
    await upstream.close()
    emit("netproxy.dns_answers_per_s", rates, "answers/s")


async def main() -> None:
    await rules()
    await names()
    await at_scale()


if __name__ == "__main__":
    enter_new_network_namespace()
    uvloop.run(main())
