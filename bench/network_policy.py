"""Measure how fast a new pod's NetworkPolicy is in force, with 1,000 policies over 10,000 pods.

Every pod has its own labels, as in a StatefulSet. Each policy isolates one application, and allows
another application and the monitoring pods of all namespaces. A new monitoring pod is therefore a
peer of all 200 nodes.

The first part times only the leader's computation, in CPU time, without a store or a network.

The second part needs root and runs in its own network namespace, with a real control node. One node
has a real netproxy, and the benchmark acts as its agent: it writes a new pod's address, and times
the leader's confirmation that all affected proxies have applied the rules. The other nodes' proxies
are simulated, and acknowledge each update at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import random
import socket
import statistics
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import psutil
import uvloop

from bench.programs import cpu_s, enter_new_network_namespace, program, run_ip
from bench.results import emit, python_speed
from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.identity import for_node
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects.network_policy import RESOURCE
from holdfast.api.rpc.v1.policies_pb2 import PolicyReport
from holdfast.api.rpc.v1.policies_pb2_grpc import PoliciesStub
from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
from holdfast.api.tls import credentials, keys
from holdfast.control.access.ca import open_ca
from holdfast.control.cache import CacheEntry
from holdfast.control.features.networkpolicy.feeds import PolicyFeeds
from holdfast.control.features.networkpolicy.index import PolicyIndex
from holdfast.control.store.commands import Key
from holdfast.netproxy import modes
from holdfast.netproxy.config import ProxyMode
from holdfast.netproxy.policy.agent import remove_policies
from holdfast.node.uplink.session import SessionHooks, SessionIdentity, UplinkSession

POLICIES = 1000
PODS = 10_000
NODES = 200
NEW_PODS = 100
NEW_POD_APPS = {"pod": "", "peer_of_all_nodes": "monitoring"}
"""The `app` label of each type of new pod, by its name in the results. "" is an ordinary one."""
NAMESPACES = 100
"""The number of namespaces in the second part."""
NODE = "n0"
"""The node that has the real netproxy."""
NODE_IP = "10.99.0.1"
PORT = 8080
BATCH = 500
WAIT_S = 300.0


def entry(resource: str, message: Any, revision: int) -> CacheEntry:
    key = Key(resource, message.metadata.namespace, message.metadata.name)
    return CacheEntry(key, revision, revision, message, b"")


def policy(number: int, namespaces: int) -> CacheEntry:
    message = networking.NetworkPolicy()
    message.metadata.namespace, message.metadata.name = f"ns{number % namespaces}", f"app{number}"
    message.spec.podSelector.matchLabels["app"] = f"app{number}"
    message.spec.policyTypes.append("Ingress")
    peers = getattr(message.spec.ingress.add(), "from")
    peers.add().podSelector.matchLabels["app"] = f"app{(number + namespaces) % POLICIES}"
    peers.add(namespaceSelector={}).podSelector.matchLabels["app"] = "monitoring"
    return entry(RESOURCE, message, number)


def pod(number: int, namespaces: int, app: str = "") -> CacheEntry:
    message, name = core.Pod(), f"pod{number}"
    message.metadata.namespace = f"ns{number % namespaces}"
    message.metadata.name = message.metadata.uid = name
    message.metadata.labels.update({"app": app or f"app{number % POLICIES}", "pod": name})
    message.spec.nodeName = f"n{(number + number // POLICIES * 17) % NODES}"
    message.spec.automountServiceAccountToken = False
    container = message.spec.containers.add(name="main", image="app:1")
    container.ports.add(name="http", containerPort=80)
    message.status.podIP = f"10.1.{number // 256}.{number % 256}"
    return entry("pods", message, number)


def steps(feeds: PolicyFeeds, entries: Iterable[CacheEntry], nodes: set[str]) -> Iterator[None]:
    """Apply objects, and update `nodes` and the affected nodes.

    Yields wherever the leader would let other tasks run.
    """
    for changed in entries:
        yield from feeds.index.apply(changed.key, changed)
    yield from feeds.distribute(nodes)
    for node in nodes:
        for message in feeds.update(node, 1):
            if message is not None:
                message.SerializeToString()
            yield


def measure(work: Iterator[None]) -> tuple[float, float]:
    """Return the total time and the longest step, in milliseconds."""
    start = last = time.thread_time()
    longest_s = 0.0
    for _ in work:
        now = time.thread_time()
        longest_s, last = max(longest_s, now - last), now
    return (last - start) * 1000, longest_s * 1000


def computation(namespaces: int) -> None:
    """Time the first build of all nodes' rules, and then the updates for each new pod."""
    prefix = f"network_policy.{namespaces}_namespaces"
    feeds, nodes = PolicyFeeds(PolicyIndex()), {f"n{number}" for number in range(NODES)}
    for node in nodes:
        feeds.open(node)
    entries = [policy(number, namespaces) for number in range(POLICIES)]
    entries += [pod(number, namespaces) for number in range(PODS)]
    total_ms, longest_ms = measure(steps(feeds, entries, nodes))
    emit(f"{prefix}.first_build_ms", total_ms, "ms")
    emit(f"{prefix}.longest_step_ms", longest_ms, "ms")
    for round_number, (name, app) in enumerate(NEW_POD_APPS.items(), 1):
        first = round_number * PODS
        new_pods = [pod(first + number, namespaces, app) for number in range(NEW_PODS)]
        times_ms = [measure(steps(feeds, [new_pod], set()))[0] for new_pod in new_pods]
        emit(f"{prefix}.new_{name}_p50_ms", statistics.median(times_ms), "ms")
        emit(f"{prefix}.new_{name}_max_ms", max(times_ms), "ms")


async def write_all(client: Client, verb: WriteVerb, resource: str, objects: Sequence[Any]) -> None:
    """Create the objects, or update their status. Raises the first ApiError."""
    subresource = "status" if verb is WriteVerb.UPDATE else ""
    writes = [Write(verb, resource, message, subresource=subresource) for message in objects]
    for first in range(0, len(writes), BATCH):
        for outcome in await client.batch(writes[first : first + BATCH]):
            if outcome.error:
                raise outcome.error


async def populate(admin: Client) -> None:
    """Create the namespaces, nodes, pods and policies."""
    namespaces = [core.Namespace(metadata={"name": f"ns{number}"}) for number in range(NAMESPACES)]
    nodes = [core.Node(metadata={"name": f"n{number}"}) for number in range(NODES)]
    pods = [pod(number, NAMESPACES).message for number in range(PODS)]
    for message in pods:
        message.metadata.ClearField("uid")
    policies = [policy(number, NAMESPACES).message for number in range(POLICIES)]
    await write_all(admin, WriteVerb.CREATE, "namespaces", namespaces)
    await write_all(admin, WriteVerb.CREATE, "nodes", nodes)
    await write_all(admin, WriteVerb.CREATE, "pods", pods)
    await write_all(admin, WriteVerb.UPDATE, "pods", pods)
    await write_all(admin, WriteVerb.CREATE, RESOURCE, policies)


async def simulate_proxy(client: Client, synced: asyncio.Event) -> None:
    """Acknowledge a node's updates until cancelled, and set `synced` after the first."""
    stub = PoliciesStub(client.channel)
    stream = stub.Enforce(metadata=client.metadata())
    await stream.write(PolicyReport())
    while True:
        update = await stream.read()
        if not update.continued:
            await stream.write(PolicyReport(applied_revision=update.revision))
            synced.set()


def create_sandbox(veth: str, address: str) -> socket.socket:
    """Attach a new network namespace to the bridge, and return a TCP socket in it.

    The namespace exists until the socket is closed.
    """

    def configure() -> socket.socket:
        enter_new_network_namespace()
        run_ip(
            f"link add eth0 type veth peer name {veth} netns {os.getpid()}",
            f"address add {address}/24 dev eth0",
            "link set eth0 up",
            "route add default dev eth0",
        )
        return socket.socket()

    with ThreadPoolExecutor(1) as thread:
        client = thread.submit(configure).result()
    run_ip(f"link set {veth} master pods up")
    return client


@dataclass
class PodStarter:
    """Acts as the agent of `NODE`."""

    admin: Client
    client: Client
    """A client with the node's identity."""
    session: UplinkSession
    addresses: list[str]
    """The addresses for new pods, in the node's pod range."""
    server: socket.socket
    """Listens on the node's address."""
    started: int = 0

    async def start(self, app: str, processes: dict[str, psutil.Process]) -> dict[str, float]:
        """Start and delete a pod. Return its times, and the CPU times of `processes`, in ms."""
        self.started += 1
        address = self.addresses[self.started % len(self.addresses)]
        message = pod(PODS + self.started, NAMESPACES, app).message
        message.spec.nodeName = NODE
        message.metadata.ClearField("uid")
        message = await self.admin.create("pods", message)
        message.status.podIP, meta = address, message.metadata
        check = PolicyCheck(namespace=meta.namespace, pod=meta.name, address=address)
        check.revision, check.has_proxy = int(meta.resourceVersion), True
        with await asyncio.to_thread(create_sandbox, f"veth{self.started}", address) as sandbox:
            cpu_before = {name: cpu_s(process) for name, process in processes.items()}
            start = time.perf_counter()
            in_force = asyncio.create_task(self._wait_in_force(check))
            await self.client.update("pods", message, subresource="status")
            times_s = {"reference_write": time.perf_counter() - start}
            times_s["in_force"] = await in_force - start
            times_s |= {name: cpu_s(processes[name]) - cpu_before[name] for name in processes}
            # This raises unless the kernel has the pod's rules, since unknown addresses are denied.
            sandbox.settimeout(WAIT_S)
            sandbox.connect((NODE_IP, PORT))
            self.server.accept()[0].close()
            await asyncio.to_thread(run_ip, f"link delete veth{self.started}")
        await self.admin.delete("pods", meta.name, meta.namespace, grace_period_s=0)
        return {name: 1000 * seconds for name, seconds in times_s.items()}

    async def _wait_in_force(self, check: PolicyCheck) -> float:
        """Return the time at which the leader lets the pod start."""
        async with asyncio.timeout(WAIT_S):
            while True:
                result = await self.session.check_policies(check)
                if result is not None and not result.pending:
                    return time.perf_counter()
                await asyncio.sleep(0.01)

    def check_unknown_address_is_denied(self) -> None:
        """Exit if the connection that `start` makes would also succeed without a pod's rules."""
        with create_sandbox("unknown", self.addresses[0]) as sandbox:
            if not sandbox.connect_ex((NODE_IP, PORT)):
                raise SystemExit("the node does not enforce policies")
            run_ip("link delete unknown")


async def measure_mode(
    mode: ProxyMode, starter: PodStarter, control: psutil.Process, directory: Path
) -> None:
    """Run netproxy in one mode, and time new pods of each type."""
    flags = ("--name", NODE, "--dir", str(directory), "--node-ip", NODE_IP, "--proxy-mode", mode)
    async with program("netproxy", *flags) as proxy:
        processes = {"control_cpu": control, "netproxy_cpu": proxy}
        processes["simulation_cpu"] = psutil.Process()
        await starter.start("monitoring", processes)  # Untimed: it waits for netproxy to start.
        await asyncio.to_thread(starter.check_unknown_address_is_denied)
        for name, app in NEW_POD_APPS.items():
            samples = [await starter.start(app, processes) for _ in range(NEW_PODS)]
            for measurement in samples[0]:
                prefix = f"network_policy.{mode}.new_{name}.{measurement}"
                times_ms = [sample[measurement] for sample in samples]
                percentiles = statistics.quantiles(times_ms, n=100, method="inclusive")
                emit(f"{prefix}_p50_ms", percentiles[49], "ms")
                if measurement not in processes:
                    emit(f"{prefix}_p99_ms", percentiles[98], "ms")
                    emit(f"{prefix}_max_ms", max(times_ms), "ms")
    await modes.filter_for(mode).remove()
    await remove_policies(directory)


async def connect_nodes(stack: contextlib.AsyncExitStack, folder: Path) -> dict[str, Client]:
    """Return a client for each node, and save the credentials of `NODE` for its netproxy."""
    ca = open_ca(folder / "control", time.time, random.SystemRandom())
    admin_endpoint, clients = kubeconfig.load((folder / "kubeconfig",)), {}
    for node in (f"n{number}" for number in range(NODES)):
        key = keys.new()
        certificate = ca.issue_client(for_node(node), key.public_key(), 3600)
        endpoint = replace(admin_endpoint, certificate_pem=certificate, key_pem=keys.to_pem(key))
        clients[node] = await stack.enter_async_context(Client.connect(endpoint))
        if node == NODE:
            credentials.save(folder / "node" / "credentials", endpoint)
    return clients


async def end_to_end(folder: Path) -> None:
    """Time new pods from the write of their address until their rules are in force."""
    config = folder / "kubeconfig"
    flags = ["--data-dir", f"{folder}/control", "--kubeconfig", str(config)]
    flags += ["--node-monitor-grace-period", "3600"]  # The simulated nodes send no heartbeats.
    flags += ["--default-not-ready-toleration-seconds", "3600"]
    async with program("control", *flags) as control, contextlib.AsyncExitStack() as stack:
        async with asyncio.timeout(WAIT_S):
            while not config.exists():  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        admin = await stack.enter_async_context(Client.connect(kubeconfig.load((config,))))
        await populate(admin)
        clients = await connect_nodes(stack, folder)
        client = clients.pop(NODE)
        gateway, *addresses = map(
            str, ip_network((await admin.get("nodes", NODE)).spec.podCIDR).hosts()
        )
        run_ip(f"address add {gateway}/24 dev pods")
        identity, hooks = SessionIdentity(NODE, "boot", ""), SessionHooks(policies=lambda _: None)
        session = UplinkSession(client, identity, lambda: None, lambda _: None, hooks)
        server = stack.enter_context(socket.create_server((NODE_IP, PORT)))
        starter = PodStarter(admin, client, session, addresses, server)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(session.run())]
            for peer in clients.values():
                synced = asyncio.Event()
                tasks.append(group.create_task(simulate_proxy(peer, synced)))
                await synced.wait()
            gc.freeze()  # A full collection in this process would be counted as latency.
            for mode in (ProxyMode.NFTABLES, ProxyMode.IPTABLES):
                await measure_mode(mode, starter, control, folder / "node")
            for task in tasks:
                task.cancel()
        if len((await admin.list("pods")).objects) != PODS:
            raise SystemExit("pods were deleted during the measurement")


def main() -> None:
    enter_new_network_namespace()
    run_ip(
        "link set lo up",
        f"address add {NODE_IP}/32 dev lo",
        "link add pods address 02:00:00:00:00:01 type bridge",
        "link set pods up",
    )
    gc.disable()  # The control node schedules garbage collection itself.
    for namespaces in (1, NAMESPACES):
        computation(namespaces)
    gc.enable()
    with tempfile.TemporaryDirectory(prefix="hf-bench-") as folder:
        uvloop.run(end_to_end(Path(folder)))
    emit("reference.python_sums_per_s", python_speed(), "sums/s")


if __name__ == "__main__":
    main()
