"""Build a node agent, or a fleet of hollow (simulated) nodes, from a `NodeConfig` and run it.

The join token is ignored while the credentials on disk are valid or can be renewed, and is used
again at a start if they cannot. After each renewal (see `renewal`), the agent reconnects without
affecting any pod.

The agent calls `ready.announce` twice to notify its supervisor: when it has credentials, and when
its Node is registered.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from socket import socket
from typing import Any

import structlog

from holdfast.api import build_info
from holdfast.api.client import Client, Endpoint, Event
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.client.endpoint import token_listener
from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import machine_identity
from holdfast.api.local.machine_identity import MachineMatch
from holdfast.api.tls import bootstrap, credentials, tokens
from holdfast.api.tls.assertion import Asserter
from holdfast.api.values import quantity
from holdfast.node import clones, host, teardown
from holdfast.node.addresses import (
    ExternalIpDetector,
    detects_by_default,
    internal_ip,
    remember_network,
    watch_internal_ip,
)
from holdfast.node.agent import cni
from holdfast.node.agent.agent import NodeAgent
from holdfast.node.agent.allocatable import detect_roles
from holdfast.node.agent.settings import AgentSettings
from holdfast.node.cgroups import CgroupManager
from holdfast.node.config import NodeConfig
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.eviction.thresholds import EvictionSignal
from holdfast.node.extensions import node_hooks
from holdfast.node.hollow import HollowFleet, HollowNode
from holdfast.node.metrics import relay
from holdfast.node.metrics.runtime_operations import instrument
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.renewal import CertificateRenewal
from holdfast.node.specs import node_allocatable, reservations
from holdfast.node.specs.builder import NodeContext
from holdfast.node.stats import pid_limits
from holdfast.node.timers import SteadyClock, TimerHeap
from holdfast.node.uplink.session import ClonedMachineError
from holdfast.runtime import traits
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.images import install
from holdfast.runtime.interface import ContainerRuntimeError, Runtime, RuntimeVersion
from holdfast.system.network import ip_families
from holdfast.system.process import heap, ready
from holdfast.system.process.concurrency import cancel_and_wait, shield
from holdfast.system.process.gc_scheduler import GcScheduler

NODES_PER_CONNECTION = 256
HOLLOW_CAPACITY = {"cpu": "32", "memory": "128Gi", "ephemeral-storage": "100Gi", "pods": "250"}
RUNTIME_WAIT_S = 5.0
_TRANSIENT = (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.TIMEOUT, Reason.UNKNOWN_OUTCOME)

log = structlog.get_logger()


def version() -> str:
    """Return the agent's version as Node.status shows it."""
    return f"v{build_info.version()}"


async def run(config: NodeConfig) -> None:
    """Run until cancelled. Containers keep running afterwards.

    Raises ApiError if joining is rejected or the credentials are damaged, and a group with
    AddressChangedError or ClonedMachineError if the agent must start again.
    """
    if config.hollow:
        await _run_hollow(config)
    else:
        await _run_real(config)


async def _run_real(config: NodeConfig) -> None:
    await asyncio.to_thread(config.directory.mkdir, parents=True, exist_ok=True)
    if not (detects_by_default(config.directory) or config.has_external_flag):
        config = replace(config, external_ips=())
    if config.join and not credentials.exist(config.credentials):
        machine_identity.forget(config.directory)  # It joins as a node of its own.
    await clones.wait_while_clone(config.directory, config.credentials, config.socket)
    # Static pods must start even if no cluster is reachable.
    endpoint = await _credentials(config) if config.manifests is None else None
    if endpoint is not None:
        ready.announce()  # netproxy on this host shares the certificate.
    node_ip = config.address or internal_ip(config.directory)
    with relay.listen(node_ip.split(","), config.kubelet_port) as listeners:
        port = config.kubelet_port if listeners else 0
        agent = await build(replace(config, address=node_ip, kubelet_port=port))
        work = _work(agent, config, node_ip, endpoint, listeners)
        try:
            await _run_until_shutdown(agent, config, work)
        except* ClonedMachineError:
            clones.record_rejection(config.directory, node_ip.partition(",")[0])
            raise


async def _run_until_shutdown(
    agent: NodeAgent, config: NodeConfig, work: Coroutine[Any, Any, None]
) -> None:
    """Run `work` until cancelled. If the host is shutting down, terminate the pods first."""
    agent_task = asyncio.create_task(work)
    try:
        await shield(agent_task)
    except asyncio.CancelledError:
        if config.shutdown_grace_s and await asyncio.to_thread(host.is_shutting_down):
            log.info("host is shutting down, terminating pods", within_s=config.shutdown_grace_s)
            await agent.shut_down(config.shutdown_grace_s)
        raise
    finally:
        await cancel_and_wait(agent_task)


async def _work(
    agent: NodeAgent,
    config: NodeConfig,
    node_ip: str,
    endpoint: Endpoint | None,
    listeners: Sequence[socket],
) -> None:
    """Run the agent, its static pods and its connection to the control plane until cancelled.

    `endpoint` holds the node's credentials and the control nodes' addresses, or is None if the node
    has yet to load them or to join. `listeners` are the sockets of the kubelet port.
    """
    async with asyncio.TaskGroup() as group:
        group.create_task(agent.run())
        primary_ip, admitted = node_ip.partition(",")[0], agent.milestones.admitted
        group.create_task(clones.record_forever(config.directory, primary_ip, admitted))
        if config.manifests is None:
            agent.milestones.static_pods_loaded.set()
        else:
            group.create_task(_run_static_pods(agent, config.manifests, config.name))
        if not config.address:
            group.create_task(watch_internal_ip(node_ip, config.directory, config.credentials))
        if config.external_ips is None:
            detector = ExternalIpDetector(config.directory, primary_ip)
            agent.set_external_ips(await detector.detect())
            group.create_task(detector.run(agent.set_external_ips))
        else:
            agent.set_external_ips(config.external_ips)
        if endpoint is None:
            endpoint = await _join_in_background(config)
            ready.announce()
        group.create_task(_announce([agent.milestones.registered]))
        while True:
            endpoint = await _serve_until_renewal(agent, config, endpoint, listeners)


async def _run_static_pods(agent: NodeAgent, directory: Path, node: str) -> None:
    """Start the static pods once the agent knows which containers already exist."""
    from holdfast.node.static_pods import file_source  # It loads all of pod validation.

    manifests = file_source.ManifestDirectory(directory, node)
    milestones, report = agent.milestones, partial(agent.record_node_warning, "FailedStaticPod")
    await milestones.inventory_taken.wait()
    await file_source.watch(
        manifests, agent.pods, SteadyClock(), report, milestones.static_pods_loaded
    )


async def _join_in_background(config: NodeConfig) -> Endpoint:
    """Wait for credentials while static pods run.

    If joining fails, this sends the supervisor both readiness notifications and never returns.
    """
    try:
        return await _credentials(config)
    except ApiError as error:
        log.warning("cannot join a cluster, running only static pods", why=error.message)
        ready.announce()
        ready.announce()
        return await asyncio.Future()


async def _announce(registered: Sequence[asyncio.Event]) -> None:
    """Notify the supervisor once every node is registered."""
    for event in registered:
        await event.wait()
    ready.announce()
    heap.trim_after_startup()


async def _credentials(config: NodeConfig) -> Endpoint:
    """Return the node's credentials, joining first if there are no valid ones.

    This waits for as long as no control node is reachable.
    """
    if credentials.exist(config.credentials):
        endpoint = credentials.load(config.credentials)
        if not config.join or await bootstrap.is_accepted(endpoint, SteadyClock()()):
            return endpoint
        endpoint = await _reinstate_or_join(endpoint, config)
        credentials.save(config.credentials, endpoint)
        return endpoint
    if not config.join:
        raise ApiError(
            Reason.BAD_REQUEST,
            f"node {config.name} has no credentials in {config.credentials}:"
            " give --join TOKEN@HOST (`holdfast token create` prints the token)",
        )
    endpoint = await _join(tokens.parse_target(config.join), config.name)
    if not config.address and config.manifests is None:  # Static pods have an address already.
        await asyncio.to_thread(remember_network, config.directory, endpoint)
    credentials.save(config.credentials, endpoint)
    return endpoint


async def _reinstate_or_join(expired: Endpoint, config: NodeConfig) -> Endpoint:
    """Return new credentials by either way. Raises the join's ApiError once both are refused."""
    backoff = JitteredBackoff()
    while True:
        try:
            return await bootstrap.reinstate(expired)
        except ApiError as error:
            log.warning("certificate not renewed, joining again", why=error.message)
            is_refused = error.reason not in _TRANSIENT
        try:
            return await bootstrap.join(tokens.parse_target(config.join), config.name)
        except ApiError as error:
            if is_refused and error.reason not in _TRANSIENT:
                raise
            log.warning("cannot join yet", node=config.name, why=error.message)
        await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311


async def _join(target: tokens.JoinTarget, name: str, client: Client | None = None) -> Endpoint:
    backoff = JitteredBackoff()
    while True:
        try:
            return await bootstrap.join(target, name, client)
        except ApiError as error:
            if error.reason not in _TRANSIENT:
                raise
            log.warning("cannot join yet", node=name, why=error.message)
            await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311


def build_dependencies(config: NodeConfig, clock: SteadyClock) -> NodeDependencies:
    """Build the dependencies of a real node's agent."""
    shared_root = f"/holdfast/{config.name}"
    cgroup_root = config.cgroup_root or shared_root
    cgroups = CgroupManager(cgroup_root, earlier=shared_root)
    machine_pids = pid_limits.machine_limit(cgroups.mount)
    cgroups.pid_limits = pid_limits.choose(machine_pids, config.pod_max_pids)
    host_ip, *additional_ips = (config.address or host.address()).split(",")
    node_context = NodeContext(
        node_name=config.name,
        host_ip=host_ip,
        additional_ips=tuple(additional_ips),
        data=config.directory,
        cgroup_root=cgroup_root,
        memory_bytes=host.memory_bytes(),
        dns=host.read_dns_settings(config.cluster_dns, config.cluster_domain),
        huge_pages=tuple(host.huge_pages()) if cgroups.has("hugetlb") else (),
        single_process_oom_kill=config.single_process_oom_kill,
    )
    allocatable = _allocatable(config, _capacity(config), detect_roles(config.directory))
    runtime = instrument(CriRuntime(config.socket, ip_families.family_of(host_ip)))
    objects = NodeObjectCache(clock)
    return NodeDependencies(
        runtime, node_context, objects, cgroups, allocatable, log_retention=config.log_retention
    )


def _allocatable(
    config: NodeConfig, capacity: dict[str, str], roles: reservations.MachineRoles
) -> dict[str, str]:
    return node_allocatable.allocatable(capacity, _reserved_resources(config, capacity, roles))


def _reserved_resources(
    config: NodeConfig, capacity: dict[str, str], roles: reservations.MachineRoles
) -> dict[str, str]:
    """Return the resources that are not allocatable to pods.

    These are the reservations from the flags, raised to the hard eviction thresholds so that a pod
    that stays within its requests is not evicted. An overridden capacity has no default
    reservation.
    """
    default_bytes = reservations.reserved_bytes(roles, quantity.to_int(capacity["memory"]))
    reserved = {"memory": str(default_bytes), **config.reserved}
    for name, signal in (
        ("memory", EvictionSignal.MEMORY),
        ("ephemeral-storage", EvictionSignal.NODE_DISK),
    ):
        minimum = config.eviction.hard_minimum(signal, quantity.to_int(capacity[name]))
        if minimum > quantity.to_int(reserved.get(name, "0")):
            reserved[name] = str(minimum)
    return {
        name: text
        for name, text in reserved.items()
        if name in config.reserved or name not in config.capacity
    }


def _capacity(config: NodeConfig) -> dict[str, str]:
    return {**host.capacity(config.max_pods, config.directory), **config.capacity}


async def build(config: NodeConfig) -> NodeAgent:
    """Build the agent of a real node without starting it.

    This waits briefly for the runtime's version.
    """
    clock = SteadyClock()
    deps = build_dependencies(config, clock)
    address, capacity = deps.node_context.host_ip, _capacity(config)
    node_info = host.node_info(
        config.name,
        address,
        (capacity, dict(deps.allocatable)),
        dict(config.labels),
        config.taints,
        await _runtime_version(deps.runtime),
        version(),
    )
    node_info = replace(
        node_info,
        additional_ips=deps.node_context.additional_ips,
        kubelet_port=config.kubelet_port,
        is_same_machine=machine_identity.examine(config.directory) is MachineMatch.SAME,
    )
    plan = None
    if config.network:
        mtu = await asyncio.to_thread(cni.uplink_mtu, address)
        plan = cni.PodNetwork(config.cni, config.bridge, config.directory / "cni", mtu)
    images = partial(install.ensure, config.socket)
    proxies = credentials.proxies_socket(config.credentials)
    plugin_directories = (config.directory / "device-plugins", config.device_plugins)
    settings = AgentSettings(
        config.image_gc,
        config.eviction,
        config.restart_delay_max_s,
        config.restart_delay_s,
        tuple(directory for directory in plugin_directories if directory is not None),
        usage_history=config.usage_history,
        pod_max_pids=config.pod_max_pids,
    )
    if "memory" not in (*config.reserved, *config.capacity):
        settings = settings._replace(
            allocatable_for=lambda roles: _allocatable(config, capacity, roles)["memory"]
        )
    return NodeAgent(deps, node_info, plan, TimerHeap(clock), proxies, images, settings)


async def cleanup(config: NodeConfig) -> None:
    """Stop this node's pods and remove what they and the agent left on the host.

    The data directory stays, and so do other users' containers in the same runtime. It is not an
    error if there is nothing to remove. Raises ApiError with the runtime's or the kernel's message.
    """
    if not config.directory.exists():
        return
    deps = build_dependencies(config, SteadyClock())
    try:
        await teardown.clean_pods(deps)
        if config.network:
            await teardown.remove_network(deps.runtime, config.cni, config.bridge)
    except (ContainerRuntimeError, OSError) as error:
        raise ApiError(Reason.INTERNAL, f"pods were not removed: {error}") from None
    finally:
        await deps.runtime.close()


async def _runtime_version(runtime: Runtime) -> RuntimeVersion:
    loop = asyncio.get_running_loop()
    deadline = loop.time() + RUNTIME_WAIT_S
    while loop.time() < deadline:
        try:
            return await runtime.version()
        except ContainerRuntimeError:
            await asyncio.sleep(0.1)
    return RuntimeVersion(traits.DEFAULT.name, "unknown")


async def _serve_until_renewal(
    agent: NodeAgent, config: NodeConfig, endpoint: Endpoint, listeners: Sequence[socket]
) -> Endpoint:
    """Serve with one certificate until it is renewed, and return the new credentials."""
    is_unsaved, is_renewed = asyncio.Event(), False

    async def save_changes() -> None:
        """Save in a thread, because a busy disk must not hold up the heartbeats."""
        while is_unsaved.is_set() or not is_renewed:
            await is_unsaved.wait()
            is_unsaved.clear()
            await asyncio.to_thread(credentials.save, config.credentials, endpoint)

    def save_addresses(addresses: tuple[str, ...]) -> None:
        """Save the control nodes' addresses, which the client has just discovered."""
        nonlocal endpoint
        endpoint = replace(endpoint, addresses=addresses, cluster_id=client.cluster_id)
        is_unsaved.set()
        for task in tasks:
            task.refresh()

    def on_node(batch: list[Event]) -> None:
        for task in tasks:
            task.on_node(batch)

    def has_session() -> bool:
        return agent.uplink is not None and agent.uplink.session.connected

    async def serve() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(relay.serve(listeners, client))
            group.create_task(agent.serve(client, endpoint.ca_pem, on_node))
            await agent.milestones.admitted.wait()  # A clone must not speak for the node.
            for task in tasks:
                group.create_task(task.run())

    client = Client.connect(endpoint, manager="holdfast-node")
    tasks = [new(client, endpoint.ca_pem, config.directory) for new in node_hooks().connected_tasks]
    client.on_learned(save_addresses)
    async with client, asyncio.TaskGroup() as group:
        group.create_task(save_changes())
        serving = group.create_task(serve())
        endpoint = await agent.renewal.renew_when_due(lambda: endpoint, has_session)
        serving.cancel()  # The session must not confirm a renewal that is not on the disk yet.
        is_renewed = True
        is_unsaved.set()
    return endpoint


class _HollowIdentity:
    """A hollow node's certificate and key, which sign an authentication header for each call."""

    def __init__(self, endpoint: Endpoint, shared_client: Client) -> None:
        self._shared_client = shared_client
        self._clock = SteadyClock()
        self._saving = asyncio.Lock()  # Concurrent saves would delete each other's files.
        self.set_credentials(endpoint)

    def set_credentials(self, endpoint: Endpoint) -> None:
        """Use these credentials from now on."""
        assert endpoint.certificate_pem is not None
        assert endpoint.key_pem is not None
        self.endpoint = endpoint
        self._shared_client.trust(endpoint.ca_pem)
        self._asserter = Asserter(endpoint.ca_pem, endpoint.certificate_pem, endpoint.key_pem)

    def header(self) -> str:
        """Return the authentication header for one call."""
        return self._asserter.header(self._clock())

    async def renew_forever(self, directory: Path, renewal: CertificateRenewal) -> None:
        """Renew the certificate whenever it is due."""
        while True:
            self.set_credentials(await renewal.renew_when_due(lambda: self.endpoint))
            await self._save(directory)

    async def save_endpoints(
        self, directory: Path, addresses: tuple[str, ...], cluster_id: str
    ) -> None:
        """Save the control nodes' addresses for the next start."""
        self.endpoint = replace(self.endpoint, addresses=addresses, cluster_id=cluster_id)
        await self._save(directory)

    async def _save(self, directory: Path) -> None:
        async with self._saving:
            await asyncio.to_thread(credentials.save, directory, self.endpoint)


async def _run_hollow(config: NodeConfig) -> None:
    """Run hollow nodes.

    They share connections to the control plane's token listener, which requires no client
    certificate, and authenticate each call with a signed header.
    """
    if not config.join:
        raise ApiError(Reason.BAD_REQUEST, "hollow nodes need --join TOKEN@HOST")
    target = tokens.parse_target(config.join)
    connection_count = (config.hollow + NODES_PER_CONNECTION - 1) // NODES_PER_CONNECTION
    token_endpoint = _token_endpoint(config, target)
    shared_clients = [
        Client.connect(token_endpoint, manager="holdfast-node") for _ in range(connection_count)
    ]
    identities: dict[Path, _HollowIdentity] = {}
    rng = random.Random(config.seed)  # noqa: S311
    capacity = {**HOLLOW_CAPACITY, **config.capacity}
    names = [f"{config.name}-{number}" for number in range(config.hollow)]
    try:
        async with asyncio.TaskGroup() as group:
            # A thousand nodes are a million objects for the garbage collector.
            gc_scheduler = GcScheduler()
            gc_scheduler.finish_startup()
            group.create_task(gc_scheduler.run())

            async def save_endpoints(addresses: tuple[str, ...]) -> None:
                """Save newly discovered control node addresses with every node's credentials."""
                for directory, identity in list(identities.items()):
                    await identity.save_endpoints(
                        directory, addresses, shared_clients[0].cluster_id
                    )

            # All connections learn the same addresses, so one callback is enough.
            shared_clients[0].on_learned(lambda addresses: _spawn(group, save_endpoints(addresses)))

            async def connect(number: int, name: str) -> Client:
                client = shared_clients[number // NODES_PER_CONNECTION]
                directory = config.credentials / name
                if credentials.exist(directory):
                    endpoint = credentials.read(directory)  # `_HollowIdentity` parses them.
                else:
                    endpoint = await _join(target, name, client)
                    # Use a thread, because syncing the files of a thousand nodes takes seconds.
                    await asyncio.to_thread(credentials.save, directory, endpoint)
                identity = identities[directory] = _HollowIdentity(endpoint, client)
                return client.acting_as(identity.header)

            def keep_renewed(name: str, node: HollowNode) -> None:
                directory = config.credentials / name
                group.create_task(identities[directory].renew_forever(directory, node.renewal))

            families = tuple(map(ip_families.family_of, config.address.split(",")))
            fleet = HollowFleet(connect, capacity, version(), config.hollow_timings, rng, families)
            fleet.on_created = keep_renewed
            group.create_task(_announce(fleet.registered(len(names))))
            group.create_task(fleet.run(names, TimerHeap(SteadyClock())))
            ready.announce()
    finally:
        for client in shared_clients:
            await client.close()


def _spawn(group: asyncio.TaskGroup, work: Coroutine[Any, Any, None]) -> None:
    group.create_task(work)


def _token_endpoint(config: NodeConfig, target: tokens.JoinTarget) -> Endpoint:
    """Return the token listeners to connect to: the join target and those that node 0 has saved."""
    directory = config.credentials / f"{config.name}-0"
    saved = credentials.load(directory) if credentials.exist(directory) else Endpoint(())
    addresses = tuple(dict.fromkeys((*target.addresses, *map(token_listener, saved.addresses))))
    return Endpoint(addresses, target.token.ca_pem, cluster_id=saved.cluster_id)
