"""Run the rounds of probes, beginning when the node agent first sends its pods.

A probe that depends on something else first tries that alone, and is inconclusive if that fails.
So a stopped application is not taken for a broken host port, nor a dead peer for broken Services.

Services are tried with one that exists only in this node's rules, at the first address of the
Service range. Its endpoint is another node's proxy, or else this node's DNS server.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping

import dns.flags
import dns.message
import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import network_probes
from holdfast.api.objects.network_probes import FailedProbe, NetworkProbeKind, ProbedPod
from holdfast.api.objects.node_network import NAT_ADDRESS, report_of
from holdfast.netproxy.cluster_state import ProxyState
from holdfast.netproxy.config import NetproxyConfig, of_family
from holdfast.netproxy.dependencies import targets
from holdfast.netproxy.dependencies.device import PACKET_BYTES_MAX, ProbeDevice
from holdfast.netproxy.dependencies.handshakes import begin_handshake
from holdfast.netproxy.dependencies.misses import DependencyResult, MissCounter
from holdfast.netproxy.dependencies.targets import DependencyTarget
from holdfast.netproxy.dns.forwarder import DnsForwarder
from holdfast.netproxy.forwarding import PortProtocol, ServiceEndpoint, ServicePort
from holdfast.netproxy.routes.desired import internal_ip, pod_cidrs, router_address
from holdfast.netproxy.routes.echo import SERVICE_PROBE
from holdfast.netproxy.routes.paths import ECHO_PORT, PeerPath, PodPath
from holdfast.netproxy.routes.probes import bound_socket
from holdfast.netproxy.routes.router import PodRouter
from holdfast.system.metrics import unix_socket
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import in_background

INTERVAL_S = 10.0
SUSPECT_INTERVAL_S = 4.0
"""The interval between rounds after a miss. A packet has half of it to be answered."""
PODS_AGE_S_MAX = 15.0
"""How long the agent's list of pods is used. It ends before a deleted pod would be reported."""
REQUEST_S = 5.0

log = structlog.get_logger()


class DependencyProber:
    """Probes one node. `request_sync` is called after a change of `state`.

    `staleness` returns the answer to the agent: why the rules are outdated, or "".
    """

    def __init__(
        self,
        config: NetproxyConfig,
        state: ProxyState,
        router: PodRouter,
        request_sync: Callable[[], None],
        forwarder: DnsForwarder | None = None,
        staleness: Callable[[], str] = lambda: "",
    ) -> None:
        self.obstacle = ""
        """Why this node cannot probe itself, or ""."""
        self._config = config
        self._state = state
        self._router = router
        self._request_sync = request_sync
        self._forwarder = forwarder
        self._staleness = staleness
        self._family = config.families[0]
        self._device = ProbeDevice()
        self._misses: MissCounter | None = None
        self._has_agent = asyncio.Event()
        self._pods: list[ProbedPod] = []
        self._pods_expire_at = 0.0
        self._node_ip = ""
        self._dns = ServiceEndpoint(of_family(self._family, [config.dns_address]), config.dns_port)
        self._query = dns.message.make_query(f"kubernetes.default.svc.{config.zone}", "A").to_wire()
        # The peers that were chosen from these paths.
        self._paths: Mapping[str, PeerPath] = {}
        self._observed: list[str] = []
        self._service_peers: list[str] = []
        # For this node and the observed ones, the API's ports when they last listed the node.
        self._api_ports: dict[str, tuple[ServicePort, ...]] = {}

    def failures(self) -> tuple[FailedProbe, ...]:
        """Return what to report. Until the first round, that is what the Node has already."""
        if self._misses:
            return self._misses.failures()
        node = self._state.node(self._config.name)
        return report_of(node.metadata.annotations).failed if node else ()

    async def run(self, ready: asyncio.Event, after_round: Callable[[], None]) -> None:
        """Answer the agent and probe, from when the rules are `ready` until cancelled."""
        path = self._config.credentials / network_probes.SOCKET
        async with in_background(unix_socket.listen(path, self._receive_pods)):
            await ready.wait()
            await self._has_agent.wait()
            misses = self._misses = MissCounter(self.failures())
            with contextlib.closing(self._device):
                while True:
                    started_at = time.monotonic()
                    await self._round(misses)
                    after_round()
                    interval_s = SUSPECT_INTERVAL_S if misses.has_suspects else INTERVAL_S
                    await asyncio.sleep(started_at + interval_s - time.monotonic())

    async def _receive_pods(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, ValueError, TypeError):
            async with concurrency.timeout(REQUEST_S):
                data = b""
                while part := await reader.read(network_probes.REQUEST_BYTES_MAX - len(data)):
                    data += part
            self._pods = network_probes.decode_pods(data)
            self._pods_expire_at = time.monotonic() + PODS_AGE_S_MAX
            self._has_agent.set()
            writer.write(f"{self._staleness()}\n".encode())

    async def _round(self, misses: MissCounter) -> None:
        node = self._state.node(self._config.name)
        self._node_ip = internal_ip(node, self._family) if node else ""
        if node is None or not self._node_ip:
            return
        self.obstacle = await self._prepare_device(node)
        self._choose_peers(node)
        known = {target.failure: target for target in self._targets(node)}
        before = misses.failures()  # `next_round` ends the failures whose target is gone.
        probes = misses.next_round(known)
        results = await asyncio.gather(*(self._probe(known[probe]) for probe in probes))
        for probe, result in zip(probes, results, strict=True):
            misses.record(probe, result)
        if (failures := misses.failures()) != before:
            names = [f"{item.kind} {item.target}" for item in failures]
            (log.warning if names else log.info)("network probes changed", failing=names)

    async def _prepare_device(self, node: core.Node) -> str:
        if not (ranges := pod_cidrs(node, self._family)):
            return "it has no pod range"
        try:
            await self._device.prepare(router_address(ranges[0]))
        except OSError as error:
            self._device.close()
            return f"netproxy cannot set up a tun device: {error.strerror}"
        return ""

    def _choose_peers(self, own: core.Node) -> None:
        if self._router.paths is self._paths:
            return
        self._paths, name = self._router.paths, self._config.name
        peers = [peer for peer, path in self._paths.items() if path.probes and not path.federated]
        self._service_peers = targets.predecessors(name, peers)
        nodes = filter(None, map(self._state.node, peers))
        outside_nat = [node.metadata.name for node in nodes if not _is_behind_nat(node)]
        self._observed = [] if _is_behind_nat(own) else targets.predecessors(name, outside_nat)
        for other in self._api_ports.keys() - {name, *self._observed}:
            del self._api_ports[other]

    def _targets(self, own: core.Node) -> Iterator[DependencyTarget]:
        skipped = network_probes.skipped_kinds(own.metadata.annotations)
        yield from (target for target in self._own_targets(own) if target.kind not in skipped)
        for name in self._observed:
            if (node := self._state.node(name)) is None or not self._router.reaches_host(name):
                continue
            skipped = network_probes.skipped_kinds(node.metadata.annotations)
            if self._paths[name].kind is PodPath.WIREGUARD:  # Pods reach the API through it.
                skipped.add(NetworkProbeKind.API)
            for target in self._listeners(node):
                if target.kind not in skipped:
                    yield target._replace(peer=name, observers=len(self._observed))

    def _own_targets(self, node: core.Node) -> Iterator[DependencyTarget]:
        yield DependencyTarget(NetworkProbeKind.ADDRESS, ServiceEndpoint(self._node_ip, 0))
        yield from self._upstream_targets()
        if self.obstacle:
            return
        if self._dns.address:
            yield DependencyTarget(NetworkProbeKind.DNS, self._dns)
        service = ServiceEndpoint(router_address(self._config.service_ranges[0]), ECHO_PORT)
        yield DependencyTarget(NetworkProbeKind.SERVICES, service)
        yield from self._listeners(node)
        if time.monotonic() < self._pods_expire_at:
            yield from targets.pod_targets(self._pods, self._node_ip)

    def _upstream_targets(self) -> Iterator[DependencyTarget]:
        now = asyncio.get_running_loop().time()
        if self._forwarder is None or not self._forwarder.outage.is_suspected(now):
            return
        resolver = self._forwarder.default_resolver
        for address in resolver.addresses:
            yield DependencyTarget(NetworkProbeKind.UPSTREAM_DNS, ServiceEndpoint(address, 0))
        if not resolver.addresses:
            former = ServiceEndpoint(resolver.former_address, 0)
            yield DependencyTarget(NetworkProbeKind.RESOLV_CONF, former)

    def _listeners(self, node: core.Node) -> Iterator[DependencyTarget]:
        yield from targets.gateway_targets(node, self._family, self._state.local_policy_ports())
        name, ports = node.metadata.name, self._state.api_ports
        # The leader removes an endpoint that it cannot reach, which must not end its probes.
        if any(targets.api_targets(node, self._family, ports)):
            self._api_ports[name] = ports
        yield from targets.api_targets(node, self._family, self._api_ports.get(name, ()))

    async def _probe(self, target: DependencyTarget) -> DependencyResult:
        endpoint = target.endpoint
        if target.peer:
            result = await _attempt(begin_handshake(endpoint, self._node_ip))
            # A control node that is stopped is no fault of the network.
            is_stopped = target.kind is NetworkProbeKind.API and result is DependencyResult.REFUSED
            return DependencyResult.INCONCLUSIVE if is_stopped else result
        match target.kind:
            case NetworkProbeKind.ADDRESS:
                return _check_address(endpoint.address)
            case NetworkProbeKind.SERVICES:
                return await self._probe_service(endpoint)
            case NetworkProbeKind.DNS:
                probe: Awaitable[object] = self._resolve()
            case NetworkProbeKind.UPSTREAM_DNS | NetworkProbeKind.RESOLV_CONF:
                probe = self._probe_upstream()
            case NetworkProbeKind.PODS:
                probe = self._device.ping_pod(endpoint.address)
            case NetworkProbeKind.API:
                probe = self._device.connect_as_pod(endpoint)
            case NetworkProbeKind.GATEWAY | NetworkProbeKind.HOST_PORTS:
                if target.backend and not await _is_answered(begin_handshake(target.backend)):
                    return DependencyResult.INCONCLUSIVE
                probe = self._device.connect_as_client(endpoint)
        return await _attempt(probe)

    async def _resolve(self) -> DependencyResult:
        answer = await self._device.ask_as_pod(self._dns, self._query)
        # Another server that captures the queries has no authority for the cluster's zone.
        is_ours = int.from_bytes(answer[2:4]) & dns.flags.AA
        return DependencyResult.ANSWERED if is_ours else DependencyResult.LOST

    async def _probe_upstream(self) -> DependencyResult:
        assert self._forwarder is not None, "there is no such target without one"
        is_working = await self._forwarder.is_upstream_working()
        return DependencyResult.ANSWERED if is_working else DependencyResult.LOST

    async def _probe_service(self, service: ServiceEndpoint) -> DependencyResult:
        if backend := await self._answering_peer():
            request = SERVICE_PROBE
        elif self._dns.address and await _is_answered(self._resolve()):
            backend, request = self._dns, self._query
        else:
            return DependencyResult.INCONCLUSIVE
        port = ServicePort("holdfast/probe", PortProtocol.UDP, *service, targets=(backend,))
        if self._state.set_probe_port(port):
            self._request_sync()
            await asyncio.sleep(SUSPECT_INTERVAL_S / 4)
        return await _attempt(self._device.ask_as_pod(service, request))

    async def _answering_peer(self) -> ServiceEndpoint | None:
        """Return a peer's proxy if it answers this host. If not, the next round tries another."""
        if not (peers := self._service_peers):
            return None
        endpoint = ServiceEndpoint(self._paths[peers[0]].probes[0][1], ECHO_PORT)

        async def ask() -> None:
            with bound_socket(self._device.router_address, 0) as client:
                client.connect(endpoint)
                client.send(SERVICE_PROBE)
                await asyncio.get_running_loop().sock_recv(client, PACKET_BYTES_MAX)

        if await _is_answered(ask()):
            return endpoint
        peers.append(peers.pop(0))
        return None


def _is_behind_nat(node: core.Node) -> bool:
    return NAT_ADDRESS in node.metadata.annotations


def _check_address(address: str) -> DependencyResult:
    try:
        bound_socket(address, 0).close()
    except OSError as error:
        is_gone = error.errno == errno.EADDRNOTAVAIL
        return DependencyResult.LOST if is_gone else DependencyResult.INCONCLUSIVE
    return DependencyResult.ANSWERED


async def _attempt(probe: Awaitable[object]) -> DependencyResult:
    """Run a probe with a timeout. One that returns anything but a result was answered."""
    try:
        async with concurrency.timeout(SUSPECT_INTERVAL_S / 2):
            result = await probe
    except OSError:
        return DependencyResult.LOST
    return result if isinstance(result, DependencyResult) else DependencyResult.ANSWERED


async def _is_answered(probe: Awaitable[object]) -> bool:
    return await _attempt(probe) is DependencyResult.ANSWERED
