"""Run `visitors`, and measure the gateway with 3,000 routes beside Traefik, nginx and HAProxy.

It needs root, HAProxy, nginx, wrk and Traefik, and runs in its own network namespace, with a real
control node and gateway. Clients connect to the node ports directly, so no packet rules
are involved. The last part uses `holdfast up`. bench/README.md describes each measurement.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import gc
import json
import random
import shutil
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.error
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click
import psutil
import uvloop

from bench import gateway_objects as objects
from bench import gateway_servers as servers
from bench.gateway_clients import (
    WAIT_S,
    ProxyConnection,
    RouteTimer,
    run_wrk,
    send_steadily,
    wait_for,
)
from bench.gateway_from_zero import measure_from_zero
from bench.gateway_objects import GATEWAY, Tree, host
from bench.programs import cpu_s, enter_new_network_namespace, program, run_ip
from bench.results import emit, python_speed
from holdfast.api import codec, kinds, kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.gateway import (
    GATEWAYS,
    HTTP_ROUTES,
    INGRESS_SERVICE,
    SETTINGS_NAMESPACE,
)
from holdfast.api.identity import for_gateway
from holdfast.api.local import gateway_files
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.tls import credentials, keys
from holdfast.control.access.ca import open_ca
from holdfast.gateway.haproxy.plane import stop
from holdfast.gateway.haproxy.process import CONFIG_FILE
from holdfast.system.packages import installed_programs
from holdfast.system.packages.outside_programs import INSTALL_COMMAND
from tests.support.cluster import haproxy_pids

NODE, NAMESPACE = "edge", "default"
SLICES, INGRESSES = "endpointslices.discovery.k8s.io", "ingresses.networking.k8s.io"
INGRESS_SAMPLE, TRAEFIK_SAMPLE = 100, 20
"""How many new Ingresses and Traefik routers are timed at full size, at most."""
REQUESTS_PER_S, CLIENTS = 1000, 20
CHANGES_S = 8.0
"""How long objects change under load before the reload, and again after it."""
WRK_S = 3


def route_name(number: int) -> str:
    """Return a name of fixed length, because Traefik orders its routers by their rules' length."""
    return f"r{number:06}"


@dataclass
class GatewayRig:
    """A running control node and gateway."""

    admin: Client
    control: psutil.Process
    agent: psutil.Process
    directory: Path
    """The node's directory."""

    async def create(self, resource: str, tree: Tree, namespace: str = NAMESPACE) -> None:
        message: Any = codec.from_json(kinds.message_of(resource), tree)[0]
        if resource in (GATEWAYS, HTTP_ROUTES):
            message.version = "v1"
        await self.admin.create(resource, message, namespace)

    async def patch(self, resource: str, tree: Tree) -> None:
        name = tree["metadata"]["name"]
        await self.admin.patch(resource, name, NAMESPACE, "merge", json.dumps(tree).encode())

    async def create_backend(self, name: str) -> None:
        await self.create("services", objects.service(name))
        await self.create(SLICES, objects.endpoint_slice(name))

    async def node_port(
        self, port: int, service: str = f"{GATEWAY}-holdfast", namespace: str = NAMESPACE
    ) -> int:
        """Wait until a Service has a port, and return its node port."""
        async with asyncio.timeout(WAIT_S):
            while True:
                with _ignoring_not_found():
                    for item in (await self.admin.get("services", service, namespace)).spec.ports:
                        if item.port == port:
                            return int(item.nodePort)
                await asyncio.sleep(0.05)

    def processes(self) -> list[psutil.Process]:
        """Return the agent and all of its HAProxy processes."""
        return [self.agent, *map(psutil.Process, haproxy_pids(self.directory))]


@contextlib.contextmanager
def _ignoring_not_found() -> Iterator[None]:
    try:
        yield
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise


@contextlib.asynccontextmanager
async def running_gateway(
    folder: Path, *, creates_gateway: bool = True
) -> AsyncIterator[GatewayRig]:
    """Run a control node and a gateway. The benchmark acts as the node agent."""
    config, directory = folder / "kubeconfig", folder / "node"
    async with contextlib.AsyncExitStack() as stack:
        flags = ("--data-dir", f"{folder}/control", "--kubeconfig", str(config))
        control = await stack.enter_async_context(program("control", *flags))
        stack.push_async_callback(stop, directory / gateway_files.DATA_PLANE)
        flags = ("--name", NODE, "--dir", str(directory))
        agent = await stack.enter_async_context(program("gateway", *flags))
        async with asyncio.timeout(WAIT_S):
            while not config.exists():  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        endpoint = kubeconfig.load((config,))
        admin = await stack.enter_async_context(Client.connect(endpoint))
        rig = GatewayRig(admin, control, agent, directory)
        await rig.create(
            "nodes", {"metadata": {"name": NODE, "labels": {GATEWAY_NODE_LABEL: "true"}}}, ""
        )
        ca, key = open_ca(folder / "control", time.time, random.SystemRandom()), keys.new()
        certificate = ca.issue_client(for_gateway(NODE), key.public_key(), 24 * 3600)
        endpoint = replace(endpoint, certificate_pem=certificate, key_pem=keys.to_pem(key))
        credentials.save(directory / gateway_files.CREDENTIALS, endpoint)
        await rig.create("secrets", objects.secret(0))
        async with asyncio.timeout(WAIT_S):
            while creates_gateway:  # The leader installs the CRDs after it has started.
                with _ignoring_not_found():
                    await rig.create(GATEWAYS, objects.gateway(80))
                    break
                await asyncio.sleep(0.05)
        yield rig


def emit_failures(name: str, failures: Mapping[str, int]) -> None:
    sys.stderr.writelines(f"{name}: {count} times {text}\n" for text, count in failures.items())
    emit(name, sum(failures.values()), "requests")


def emit_route_times(prefix: str, timer: RouteTimer) -> None:
    timer.connection.close()
    percentiles = statistics.quantiles(timer.times_ms, n=100, method="inclusive")
    emit(f"{prefix}.p50_ms", percentiles[49], "ms")
    emit(f"{prefix}.p99_ms", percentiles[98], "ms")
    emit(f"{prefix}.max_ms", max(timer.times_ms), "ms")
    emit_failures(f"{prefix}.not_404_before", timer.unexpected)


async def time_routes(
    rig: GatewayRig, port: int, resource: str, build: Callable[[str], Tree], numbers: range
) -> None:
    """Create routes one at a time, each after its Service, and time them."""
    prefix = f"gateway.new_route.{resource.partition('.')[0]}"
    timer, processes = RouteTimer(ProxyConnection(port)), (rig.control, rig.agent)
    cpu_before_s = [cpu_s(process) for process in processes]
    for name in map(route_name, numbers):
        await rig.create_backend(name)
        await timer.measure(host(name), rig.create(resource, build(name)))
    emit_route_times(prefix, timer)
    for name, process, before_s in zip(("control", "agent"), processes, cpu_before_s, strict=True):
        emit(f"{prefix}.{name}_cpu_ms", 1000 * (cpu_s(process) - before_s) / len(numbers), "ms")


async def time_ingresses(rig: GatewayRig, routes: int) -> None:
    """Time a sample of Ingresses, after an untimed one that opens their ports."""
    await rig.create(INGRESSES, objects.ingress(route_name(0)))
    port = await rig.node_port(80, INGRESS_SERVICE, SETTINGS_NAMESPACE)
    await wait_for(port, host(route_name(0)))
    numbers = range(routes, routes + min(routes, INGRESS_SAMPLE))
    await time_routes(rig, port, INGRESSES, objects.ingress, numbers)


async def time_traefik(routes: int) -> None:
    """Give Traefik all routes but a sample at once, and time the others."""
    hosts = [host(route_name(number)) for number in range(routes)]
    untimed = max(1, routes - TRAEFIK_SAMPLE)
    await wait_for(servers.TRAEFIK_API_PORT, "traefik", lambda response: response.status == 404)
    async with asyncio.timeout(WAIT_S):
        while True:  # Its API responds with 404 until the provider has started.
            with contextlib.suppress(urllib.error.HTTPError):
                await servers.configure_traefik(servers.traefik_config(hosts[:untimed]))
                break
            await asyncio.sleep(0.05)
    await wait_for(servers.TRAEFIK_PORT, hosts[0])
    timer = RouteTimer(ProxyConnection(servers.TRAEFIK_PORT))
    for number in range(untimed, routes):
        config = servers.traefik_config(hosts[: number + 1])
        await timer.measure(hosts[number], servers.configure_traefik(config))
    emit_route_times("gateway.new_route.traefik", timer)


async def change_everything(rig: GatewayRig, name: str, serial: int) -> None:
    """Change the route `name`, its endpoint and its certificate, and add and delete another route.

    Each change is seen in a response before the next is made.
    """
    port, tls_port = await rig.node_port(80), await rig.node_port(443)
    alias, other = host(f"alias{serial}"), f"passing{serial}"
    await rig.patch(HTTP_ROUTES, objects.http_route(name, alias))
    await wait_for(port, alias)
    address = servers.BACKENDS[serial % 2]
    await rig.patch(SLICES, objects.endpoint_slice(name, address))
    await wait_for(port, host(name), lambda response: response.body == address.encode())
    secret = objects.secret(serial)
    der = ssl.PEM_cert_to_DER_cert(base64.b64decode(secret["data"]["tls.crt"]).decode())
    await rig.patch("secrets", secret)
    await wait_for(tls_port, host(name), lambda response: response.certificate == der, tls=True)
    await rig.create_backend(other)
    await rig.create(HTTP_ROUTES, objects.http_route(other))
    await wait_for(port, host(other))
    await rig.admin.delete(HTTP_ROUTES, other, NAMESPACE)
    await wait_for(port, host(other), lambda response: response.status == 404)


async def measure_changes(rig: GatewayRig, name: str) -> None:
    """Count the failed requests for a route while everything changes, and during a reload."""
    outcomes: Counter[str] = Counter()
    port, tls_port = await rig.node_port(80), await rig.node_port(443)
    start, serial, clients = time.monotonic(), 0, []
    for number in range(CLIENTS):
        connection = ProxyConnection(tls_port, host(name)) if number % 2 else ProxyConnection(port)
        load = send_steadily(connection, host(name), CLIENTS / REQUESTS_PER_S, outcomes)
        clients.append(asyncio.create_task(load))
        await asyncio.sleep(1 / REQUESTS_PER_S)
    for reloads in (False, True):
        if reloads:  # HAProxy opens a new port only in a reload.
            reload_start = time.monotonic()
            await rig.patch(GATEWAYS, objects.gateway(80, 8000))
            await wait_for(await rig.node_port(8000), host(name))
            emit("gateway.changes.new_listener_s", time.monotonic() - reload_start, "s")
        deadline = time.monotonic() + CHANGES_S
        while time.monotonic() < deadline:
            serial += 1
            await change_everything(rig, name, serial)
    for client in clients:
        client.cancel()
    await asyncio.gather(*clients, return_exceptions=True)
    emit("gateway.changes.rounds", serial, "rounds")
    emit("gateway.changes.requests_per_s", outcomes.total() / (time.monotonic() - start), "req/s")
    del outcomes["200"]
    emit_failures("gateway.changes.failed", outcomes)


def measure_throughput(
    proxies: Mapping[str, tuple[int, list[psutil.Process]]], host_name: str, rounds: int
) -> None:
    """Run wrk against the proxies in turn. Each is given as its port and its processes."""
    rates, cpu_us = defaultdict(list), defaultdict(list)
    for _ in range(rounds):
        for name, (port, processes) in proxies.items():
            before_s = {process: cpu_s(process) for process in processes if process.is_running()}
            requests, rate = run_wrk(port, host_name, WRK_S)
            used_s = sum(cpu_s(item) - before_s[item] for item in before_s if item.is_running())
            rates[name].append(rate)
            cpu_us[name].append(1e6 * used_s / requests)
    for name in proxies:
        emit(f"gateway.throughput.{name}.requests_per_s", rates[name], "req/s")
        emit(f"gateway.throughput.{name}.cpu_us", cpu_us[name], "µs")
    for name in ("traefik", "nginx", "bare_haproxy"):
        pairs = zip(rates["holdfast"], rates[name], strict=True)
        emit(f"gateway.throughput.ratio_to_{name}", [ours / theirs for ours, theirs in pairs], "x")


def emit_memory(name: str, processes: Iterable[psutil.Process]) -> None:
    pss_bytes = 0
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):  # A replaced worker has finished.
            pss_bytes += process.memory_full_info().pss
    emit(f"gateway.memory.{name}_mb", pss_bytes / 1e6, "MB")


async def compare(folder: Path, routes: int, rounds: int, traefik_path: str) -> None:
    """Make all measurements that need no containers."""
    async with running_gateway(folder) as rig, contextlib.AsyncExitStack() as stack:
        port, middle = await rig.node_port(80), route_name(routes // 2)
        await wait_for(port, host(middle), lambda response: response.status == 404)
        config = rig.directory / gateway_files.DATA_PLANE / CONFIG_FILE
        threads = int(config.read_text().partition("nbthread")[2].split()[0])
        emit("gateway.haproxy_threads", threads, "threads")
        await stack.enter_async_context(servers.backend(folder, threads))
        await wait_for(servers.BACKEND_PORT, "backend")
        gc.freeze()  # A full collection in this process would be counted as latency.
        await time_routes(rig, port, HTTP_ROUTES, objects.http_route, range(routes))
        await time_ingresses(rig, routes)
        await measure_changes(rig, middle)
        bare = await stack.enter_async_context(servers.bare_haproxy(folder, threads))
        traefik = await stack.enter_async_context(servers.traefik(traefik_path))
        nginx = await stack.enter_async_context(servers.nginx(folder))
        await time_traefik(routes)
        await wait_for(servers.NGINX_PORT, host(middle))
        await wait_for(servers.BARE_PORT, host(middle))
        proxies = {
            "holdfast": (port, rig.processes()),
            "traefik": (servers.TRAEFIK_PORT, [traefik]),
            "nginx": (servers.NGINX_PORT, [nginx]),
            "bare_haproxy": (servers.BARE_PORT, [bare]),
        }
        await asyncio.to_thread(measure_throughput, proxies, host(middle), rounds)
        emit_memory("holdfast", rig.processes())
        emit_memory("holdfast_agent", [rig.agent])
        emit_memory("traefik", [traefik])


@click.command(help=(__doc__ or "").partition("\n\n")[0])
@click.option("--routes", type=click.IntRange(10), default=3000, help="Number of HTTPRoutes.")
@click.option(
    "--rounds", type=click.IntRange(0), default=5, help="Rounds of load. 0 leaves only the wakeups."
)
@click.option("--wakeups", type=click.IntRange(0), default=3, help="Starts from zero pods.")
@click.option("--traefik", envvar="TRAEFIK", default="traefik", help="Traefik's executable.")
@click.option("--visitors/--no-visitors", default=True, help="Begin with the rows of `visitors`.")
def main(routes: int, rounds: int, wakeups: int, traefik: str, *, visitors: bool) -> None:
    # It has its own process, because it lowers the limit on descriptors.
    command = [sys.executable, "-m", "bench.visitors", f"--rounds={rounds}"]
    if visitors and rounds and (code := subprocess.run(command).returncode):
        raise SystemExit(code)
    if not all(map(shutil.which, ("wrk", "nginx", installed_programs.find_haproxy()))):
        raise SystemExit(f"this benchmark needs more programs: {INSTALL_COMMAND} haproxy nginx wrk")
    if not shutil.which(traefik):
        raise SystemExit(
            "this benchmark needs Traefik in PATH or in the variable TRAEFIK. To get it, run "
            "`micromamba create -p /opt/traefik -c conda-forge traefik`, and set "
            "TRAEFIK=/opt/traefik/bin/traefik"
        )
    enter_new_network_namespace()
    run_ip("link set lo up", *(f"address add {item}/32 dev lo" for item in servers.BACKENDS))
    if rounds:
        with tempfile.TemporaryDirectory(prefix="hf-bench-") as folder:
            uvloop.run(compare(Path(folder), routes, rounds, traefik))
    if wakeups:
        measure_from_zero(wakeups)
    emit("reference.python_sums_per_s", python_speed(), "sums/s")


if __name__ == "__main__":
    main()
