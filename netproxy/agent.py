"""The proxy's sync loop, which applies the cluster state to packet rules, routes and DNS.

The first change is applied at once. Changes that arrive during a sync, or within `GAP_S` of its
start, share the next one. A sync handles only the Services that changed, and recomputes routes and
addresses only if their inputs changed. A failed sync is retried with backoff, after rereading the
kernel's state. `watch_kernel` has a sync restore what other programs remove, and a full resync
every `CHECK_S` repairs what that missed.

On exit, rules, routes and addresses stay in place, so connections keep working.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace

import structlog

from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.local.dns_clients import DnsClients
from holdfast.api.objects.address_holder import held_by
from holdfast.api.objects.node_network import BUSY_PORTS_MAX, MEASUREMENT_SOCKET, EncryptionStage
from holdfast.api.tls.credentials import proxies_socket
from holdfast.netproxy import conntrack, measurement, port_sockets, snapshot, sources
from holdfast.netproxy.cluster_state import ProxyState
from holdfast.netproxy.config import NetproxyConfig, of_family
from holdfast.netproxy.dependencies.device import CLIENT_IPV4, CLIENT_IPV6
from holdfast.netproxy.dependencies.prober import DependencyProber
from holdfast.netproxy.dns.host_resolvers import SYSTEMD_RESOLVED, loopback_resolvers
from holdfast.netproxy.dns.server import DnsServer
from holdfast.netproxy.dns.sockets import DnsSocketStore
from holdfast.netproxy.dns.upstream import UpstreamResolver, upstreams
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.drift import DriftWatcher, KernelPart
from holdfast.netproxy.filters import FilterError, PacketFilter, PortChanges
from holdfast.netproxy.forwarding import (
    Forwarding,
    ProxySite,
    ServicePort,
    addresses_outside,
    is_within,
    ports_in,
)
from holdfast.netproxy.health import HealthCheckServer
from holdfast.netproxy.host_site import build_site, node_ips, with_resolvers, with_sources
from holdfast.netproxy.informer import ProxyInformer
from holdfast.netproxy.metrics import SyncCounters
from holdfast.netproxy.policy.agent import PolicyAgent
from holdfast.netproxy.policy.state import site_of
from holdfast.netproxy.publisher import ReportPublisher
from holdfast.netproxy.reporter import AgentReporter
from holdfast.netproxy.routes import inventory, kernel, neighbours, sysctls, tunnel
from holdfast.netproxy.routes.desired import router_address
from holdfast.netproxy.routes.paths import TUNNEL_PORT
from holdfast.netproxy.routes.router import PodRouter
from holdfast.system.metrics import unix_socket
from holdfast.system.metrics.exposition import MetricsText
from holdfast.system.netlink.notifications import SETTLE_S
from holdfast.system.network import ip_families
from holdfast.system.process import heap
from holdfast.system.process.concurrency import wait_for_event
from holdfast.system.text.phrases import join_first

GAP_S = 0.02
"""The minimum interval between the starts of two syncs."""
CHECK_S = 30.0
"""The interval between full resyncs."""
POOL_CHECK_S = 10.0
"""The pause between tests of the load balancer addresses that this node holds."""
RETRY_MIN_S = 0.1
RETRY_MAX_S = 5.0
DNS_GRACE_S = 0.5
"""How long a proxy that stops still answers the queries that it has received."""
SNAPSHOT_GAP_S = 5.0
"""The minimum interval between snapshots."""

RESTORED_SHOWN_MAX = 6
"""The most names in one report of what was restored."""

SLOW_STEP_S = 1.0
"""A rule update that takes longer than this is logged as a warning."""
STUCK_SYNC_S = 60.0
"""A sync that takes longer than this is reported to the agent."""

ESSENTIAL_COMPONENTS = ("rules", "sysctls", "routes", "dns", "peers")
"""The components that pods cannot do without. Their problems are shown on the Node."""

log = structlog.get_logger()


class ProxyAgent:
    """The proxy of one host.

    Start `run` and `watch_kernel` as tasks. `ready` is set once the rules are applied and the DNS
    server has made its first attempt to listen.
    """

    def __init__(self, config: NetproxyConfig, packet_filter: PacketFilter) -> None:
        zone = DnsZone(config.zone, config.ranges, config.dns_address)
        self.ready = asyncio.Event()
        self.state = ProxyState(zone, config.name, config.families)
        self._config = config
        self._filter = packet_filter
        self._policies = PolicyAgent(config, on_restored=self._report_restored)
        self._upstream = UpstreamResolver()
        clients = DnsClients(config.directory)
        self._server = DnsServer(zone, self._upstream, self._policies.admit, clients)
        self._health = HealthCheckServer(config.families)
        self._sockets = port_sockets.PortSockets()
        self._snapshot = config.snapshot
        self._saving = asyncio.Lock()
        self._saved_stage = EncryptionStage.OFF
        self._publisher = ReportPublisher(lambda: self.state.node(config.name))
        self._pool_problem = ""
        self._informer = ProxyInformer(
            self.state, config.credentials, self._wake, self._publisher.run
        )
        self._policies.reconnection = self._informer.reconnection
        self._reporter = AgentReporter(proxies_socket(config.credentials))
        # Set by every change and resync. The sync loop waits for it and clears it.
        self._changed = asyncio.Event()
        # Set by every change. The snapshot writer waits for it and clears it.
        self._unsaved = asyncio.Event()
        self._dns_tried = asyncio.Event()
        # The host's network settings at the previous sync. None makes the next sync pass the
        # complete state to the packet filter.
        self._applied_site: ProxySite | None = None
        self._replans = 0  # The number of calls of `_replan`.
        # (nodes_version, _replans, load_balancers_version, sources_version) at the previous sync.
        self._versions = (-1, -1, -1, -1)
        # The addresses from which this host connects, and the node's addresses when they were read.
        self._outgoing: tuple[str, ...] = ()
        self._outgoing_read_for: list[str] | None = None
        # The applied ports whose cluster IPs come from additional ServiceCIDRs.
        self._outside_ports: set[ServicePort] = set()
        self._flow_cleaners = [conntrack.FlowCleaner(cidr) for cidr in config.service_ranges]
        self._dead_networks: frozenset[str] = frozenset()
        # The load balancer addresses that this node answers ARP for. None forces a reread of the
        # kernel and new ARP announcements.
        self._held: frozenset[str] | None = None
        self._router = PodRouter(config, self._report_restored, self.state.has_lost_address)
        self._prober = DependencyProber(
            config,
            self.state,
            self._router,
            self._changed.set,
            self._server.forwarder,
            self._staleness,
        )
        self._resolvers = set(SYSTEMD_RESOLVED)
        # What the next sync compares with the kernel. It sets the event when it has ended.
        self._suspects: set[KernelPart] = set()
        self._checked = asyncio.Event()
        self._is_resync_due = False
        self._sync_started_at: float | None = None  # None between syncs.
        # The routes, addresses and links that were found missing, and are not back yet.
        self._missing: set[str] = set()
        self._problems: dict[str, frozenset[str]] = {}
        self._counters = SyncCounters()

    async def run(self) -> None:
        """Run until cancelled."""
        self._load_snapshot()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._informer.run())
                group.create_task(self._reporter.run())
                group.create_task(self._policies.run())
                group.create_task(self._sync_forever())
                group.create_task(self._resync_forever())
                group.create_task(self._router.probe_forever(self._replan, self._report_probes))
                group.create_task(self._save_snapshots())
                if self._config.name:  # The proxy of a host that is not a node has no agent.
                    socket = self._config.credentials / unix_socket.NAME
                    group.create_task(unix_socket.serve(socket, "netproxy", self._collect_metrics))
                    socket = self._config.credentials / MEASUREMENT_SOCKET
                    group.create_task(measurement.serve(socket, self._config.name, self._router))
                    group.create_task(self._check_pool_forever())
                    group.create_task(self._prober.run(self.ready, self._publish_if_synced))
                if self._config.dns_address:
                    group.create_task(self._serve_dns())
        finally:
            self._sockets.hold(frozenset())
            await self._health.serve([])
            await self._server.stop(DNS_GRACE_S)
            await self._upstream.close()

    async def watch_kernel(self) -> None:
        """Restore what other programs remove from the kernel, until cancelled."""
        await DriftWatcher(self._config.families, self._router.mesh.device, self._check).run()

    def _collect_metrics(self, text: MetricsText) -> None:
        self._counters.collect(text, self._problems)
        self._server.counters.collect(text)
        self._policies.counters.collect(text)

    def _wake(self) -> None:
        """Request a sync and a new snapshot, because the cluster state changed."""
        self._changed.set()
        self._unsaved.set()

    def _replan(self) -> None:
        """Request a sync that recomputes the site and the routes, even if no Node has changed."""
        self._replans += 1
        self._changed.set()

    def _load_snapshot(self) -> None:
        """Load the last known state, so that startup does not wait for the control plane."""
        objects = snapshot.load_encoded(self._snapshot)
        if objects is None:
            return
        for resource, data in objects:
            self.state.put_encoded(resource, data)
        log.info("serving the last known state", objects=len(objects))
        self._informer.synced.set()

    # --- rules and routes -------------------------------------------------------------------------

    async def _sync_forever(self) -> None:
        """Run the sync loop: sync after each change, and retry failures with backoff."""
        # A partial state would remove endpoints from Services that have them.
        await self._informer.synced.wait()
        loop = asyncio.get_running_loop()
        backoff = JitteredBackoff(RETRY_MIN_S, RETRY_MAX_S)
        started_at = -GAP_S
        self._changed.set()
        while True:
            await wait_for_event(self._changed, self._idle_s(loop.time()))
            await asyncio.sleep(max(0.0, started_at + GAP_S - loop.time()))
            self._changed.clear()
            started_at = loop.time()
            self._health.sync_started(started_at)
            try:
                await self._sync_and_restore()
            except (FilterError, OSError) as error:
                self._counters.failures += 1
                log.error("rules are not up to date", why=str(error))
                self._set_problems("rules", [f"packet rules are not up to date: {error}"])
                self._filter.forget()
                self._applied_site = None
                self._replan()
                await asyncio.sleep(backoff.next_s(1.0))
                continue
            self._set_problems("rules", [])
            backoff.reset()
            if self._config.dns_address:
                await self._dns_tried.wait()
            self.ready.set()

    def _idle_s(self, now: float) -> float | None:
        """Return the time until a sync is due although nothing has changed, or None."""
        retry_s = port_sockets.RETRY_S if self.state.busy_ports else None
        times = self.state.hold_remaining_s(now), retry_s
        return min((each for each in times if each is not None), default=None)

    async def _sync_and_restore(self) -> None:
        """Compare the suspected parts with what was last written, and sync."""
        suspects, self._suspects = self._suspects, set()
        is_resync, self._is_resync_due = self._is_resync_due, False
        self._sync_started_at = time.monotonic()
        try:
            if KernelPart.SERVICE_RULES in suspects:
                self._filter.forget()
            if KernelPart.ROUTES in suspects:
                self._missing |= await self._find_missing(self._owned())
                self._outgoing_read_for = None
            is_repair = KernelPart.ROUTES in suspects and bool(self._missing)
            if is_resync:
                self._router.forget()
            if is_repair or is_resync:
                self._router.forget_applied()
                self._held = None
                self._replans += 1
            await self._sync()
            if is_repair:
                wanted = self._missing & self._owned()
                self._missing = await self._find_missing(wanted)
                self._report_restored(*(wanted - self._missing))
        except (FilterError, OSError):
            self._suspects |= suspects
            raise
        finally:
            self._sync_started_at = None
            self._checked.set()

    def _staleness(self) -> str:
        started_at = self._sync_started_at
        if started_at is not None and time.monotonic() > started_at + STUCK_SYNC_S:
            return "is stuck in an update of the packet rules and routes"
        return self._informer.auditor.problem

    async def _sync(self) -> None:
        """Sync the rules, routes, addresses and health checks with the cluster state."""
        state = self.state
        versions = (
            state.nodes_version,
            self._replans,
            state.load_balancers_version,
            state.sources_version,
        )
        nodes_changed, site_changed = versions[:2] != self._versions[:2], versions != self._versions
        if nodes_changed:
            await self._router.plan(
                state.nodes, *self._node_ips(), peers=state.peers, encryption=dict(state.encryption)
            )
            if (stage := self._router.mesh_plan.own.stage) != self._saved_stage:
                await self._save_snapshot()  # A crash must not bring an earlier stage back.
                self._saved_stage = stage
            peer_ranges = self._router.federation.ranges
            self._policies.set_site(site_of(self._config, state.nodes, TUNNEL_PORT, peer_ranges))
            self._dead_networks = state.dead_networks
        state.expire_holds(asyncio.get_running_loop().time())
        busy_changed = state.set_busy_ports(self._sockets.hold(state.machine_ports))
        services, drain_revision = state.unapplied(), self._informer.drain_revision
        slices_revision = self._informer.slices_revision
        changes = state.port_changes(services)
        await self._apply_rules(changes, site_changed=site_changed)
        if ip_families.IPV4 in self._config.families:
            self._open_localhost()
        for cleaner in self._flow_cleaners:
            await cleaner.clean(changes, self._dead_networks)
        state.mark_applied(services)
        self._reporter.applied(drain_revision, slices_revision)
        if self._track_outside_ports(changes) or nodes_changed:
            service_ips = addresses_outside(self._config.service_cidr, self._outside_ports)
            self._report("routes", await self._router.apply(service_ips))
        if site_changed:
            await self._hold_addresses()
            self._report("health", await self._health.serve(state.checks))
        self._versions = versions
        if await self._read_outgoing_addresses() or nodes_changed or busy_changed:
            self._publish()

    async def _read_outgoing_addresses(self) -> bool:
        """Read them if addresses or routes may have changed, and return whether they differ."""
        own, before = self._node_ips(), self._outgoing
        if self._config.name and own != self._outgoing_read_for:
            self._outgoing = await tunnel.read_outgoing_addresses(own)
            self._outgoing_read_for = own
        return self._outgoing != before

    async def _apply_rules(self, changes: PortChanges, *, site_changed: bool) -> None:
        """Pass the changes to the packet filter, or all ports at startup and after a failure."""
        started_at, previous = time.perf_counter(), self._applied_site
        site = previous
        if site_changed or site is None:
            state, peers = self.state, self._router.tunnel_peers
            health_check_ports = [check.port for check in state.checks]
            peer_ranges = self._router.federation.ranges
            site = build_site(
                self._config,
                state.nodes,
                state.pooled,
                peers,
                health_check_ports,
                peer_ranges,
                self._router.mesh_plan.is_on,
            )
            site = with_resolvers(site, [*self._resolvers, self._config.dns_address])
            # The probes of the gateway's node ports come from the two dummy addresses.
            others = *self._config.host_addresses, CLIENT_IPV4, CLIENT_IPV6
            site = with_sources(site, state.network, state.machine_addresses().union(others))
            self._server.probe_source = router_address(site.pod_cidr)
        if previous is None:
            applied = await self._filter.apply(Forwarding(site, self.state.ports))
        else:
            applied = await self._filter.update(site, changes)
        self._applied_site = site
        self._health.sync_succeeded()
        took_s = time.perf_counter() - started_at
        self._counters.durations.observe(took_s)
        self._counters.synced_at = time.time()
        if applied.restored:
            self._report_restored(*applied.restored)
            await self._delete_untranslated_flows()
        if applied.written or applied.deleted:
            (log.warning if took_s > SLOW_STEP_S else log.info)(
                "rules applied",
                written=applied.written,
                deleted=applied.deleted,
                ports=len(changes.added),
                took_ms=round(took_s * 1000, 1),
            )

    def _track_outside_ports(self, changes: PortChanges) -> bool:
        """Update the ports from additional ServiceCIDRs, and return whether their routes change."""
        cidr = self._config.service_cidr
        self._outside_ports.difference_update(changes.removed)
        self._outside_ports.update(
            port for port in changes.added if not is_within(port.address, cidr)
        )
        return addresses_outside(cidr, changes.removed) != addresses_outside(cidr, changes.added)

    async def _hold_addresses(self) -> None:
        """Add the load balancer addresses that are assigned to this node, and remove the others."""
        held = held_by(self._config.name, self.state.pooled, self.state.nodes)
        if held != self._held:
            node_ip = of_family(ip_families.IPV4, self._node_ips())
            if await neighbours.hold(held, node_ip):
                log.info("load balancer addresses held", addresses=sorted(held))
            self._held = held

    async def _check_pool_forever(self) -> None:
        """Report the load balancer addresses as unreachable once two tests in a row agree."""
        previous = None
        while True:
            await asyncio.sleep(POOL_CHECK_S)
            held = held_by(self._config.name, self.state.pooled, self.state.nodes)
            result = await self._router.check_pool(held)
            if result is not None and result in ("", previous):
                self._pool_problem = result
                self._report("pool", [result] if result else [])
            previous = result

    def _publish(self) -> None:
        report = replace(
            self._router.network_report(),
            pool_problem=self._pool_problem,
            failed=self._prober.failures(),
            probe_obstacle=self._prober.obstacle,
            busy_ports=tuple(map(str, sorted(self.state.busy_ports)[:BUSY_PORTS_MAX])),
            other_addresses=sources.other_addresses(
                self.state.node(self._config.name), self._outgoing, self._config.ranges
            ),
        )
        self._publisher.set(report)

    def _publish_if_synced(self) -> None:
        # A sync publishes when it ends. Before that, its stage is not in force.
        if self._versions[0] == self.state.nodes_version:
            self._publish()

    def _report_probes(self, problems: list[str]) -> None:
        self._publish_if_synced()
        self._report("peers", problems)
        self._report("federation", self._router.federation_problems())

    def _report(self, component: str, problems: list[str]) -> None:
        """Record the problems of one component, such as "routes", and log the new ones."""
        for problem in sorted(set(problems) - self._problems.get(component, frozenset())):
            log.warning("network setup problem", problem=problem)
        self._set_problems(component, problems)

    def _set_problems(self, component: str, problems: list[str]) -> None:
        before, self._problems[component] = self._problems.get(component), frozenset(problems)
        # The proxy of a machine that is not a node has no Node to show them on.
        if self._config.name and before != self._problems[component]:
            self._reporter.report_problems(
                [
                    problem
                    for name in ESSENTIAL_COMPONENTS
                    for problem in sorted(self._problems.get(name, ()))
                ]
            )

    def _node_ips(self) -> list[str]:
        return node_ips(self._config, self.state.node(self._config.name))

    # --- changes by other programs ----------------------------------------------------------------

    async def _check(self, parts: set[KernelPart], edited: set[str]) -> None:
        """Have each part compared with the kernel and repaired, and the edited tables replaced."""
        if KernelPart.SYSCTLS in parts:
            await self._prepare_sysctls()
            # Policies depend on the bridge's sysctls, and the router sets that of WireGuard.
            parts = parts | {KernelPart.POLICY_RULES, KernelPart.ROUTES}
        if KernelPart.POLICY_RULES in parts:
            self._policies.verify(edited)
        if KernelPart.SERVICE_RULES in parts and edited:
            self._filter.forget(edited)
        self._suspects |= parts
        self._checked.clear()
        self._changed.set()
        if KernelPart.WIREGUARD_RULES in parts:
            await self._router.mesh.refresh(edited)
        # A sync that is slow or keeps failing must not delay the other parts.
        await wait_for_event(self._checked, SETTLE_S)

    def _owned(self) -> set[str]:
        return self._router.owned() | inventory.of_addresses("lo", self._held or ())

    async def _find_missing(self, names: set[str]) -> set[str]:
        return await inventory.find_missing(names, self._router.mesh.device)

    async def _prepare_sysctls(self) -> None:
        families, is_first = self._config.families, "sysctls" not in self._problems
        before = sysctls.read_values(families)
        self._report("sysctls", await sysctls.prepare(families))
        if not is_first:
            changed = before.items() - sysctls.read_values(families).items()
            self._report_restored(
                *(
                    sysctls.describe(name)
                    for name, value in changed
                    if value and name != sysctls.LOCALHOST
                )
            )

    def _open_localhost(self) -> None:
        was_opened = self._problems.get("localhost") == frozenset()
        is_lost = was_opened and not sysctls.is_localhost_open()
        self._report("localhost", sysctls.open_localhost(self._config.localhost_marker))
        if is_lost and sysctls.is_localhost_open():
            self._report_restored(sysctls.describe(sysctls.LOCALHOST))

    async def _delete_untranslated_flows(self) -> None:
        """Delete the UDP flows that began without the rules, and would go on bypassing them."""
        for cidr in self._config.service_ranges:
            ports = ports_in(ip_families.family_of(cidr), self.state.ports)
            await conntrack.delete_flows(conntrack.stale_udp_flows((), ports), cidr)

    def _report_restored(self, *names: str) -> None:
        if not names:
            return
        summary = join_first(sorted(set(names)), RESTORED_SHOWN_MAX)
        log.warning("network settings restored", what=summary)
        if self._config.name:
            self._reporter.report_restored(summary)

    # --- resync, DNS and snapshots ----------------------------------------------------------------

    async def _resync_forever(self) -> None:
        """Periodically recheck everything that other programs may have changed."""
        while True:
            await self._prepare_sysctls()
            await self._find_upstreams()
            await asyncio.sleep(CHECK_S)
            self._suspects |= {KernelPart.SERVICE_RULES, KernelPart.ROUTES}
            self._is_resync_due = True
            self._changed.set()
            heap.trim_later(SLOW_STEP_S)  # Reading all rules back leaves holes in the heap.

    async def _find_upstreams(self) -> None:
        own_addresses = (self._config.dns_address,)
        servers = self._config.upstreams or await asyncio.to_thread(upstreams, own_addresses)
        await self._upstream.set_servers(servers)
        if (resolvers := await asyncio.to_thread(loopback_resolvers)) != self._resolvers:
            self._resolvers = resolvers
            self._replan()

    async def _serve_dns(self) -> None:
        """Start the DNS server, retrying while its address or port is unavailable."""
        address, port = self._config.dns_address, self._config.dns_port
        store = DnsSocketStore.of_process()
        await self._find_upstreams()  # Queries may be waiting already.
        backoff = JitteredBackoff(RETRY_MIN_S, RETRY_MAX_S)
        while True:
            try:
                await kernel.add_address(address)
                await self._server.start(address, port, store)
            except OSError as error:
                log.error("dns cannot listen", address=address, port=port, why=str(error))
                listener = ip_families.host_port(address, port)
                self._set_problems("dns", [f"DNS cannot listen on {listener}: {error}"])
            else:
                self._set_problems("dns", [])
                log.info("serving DNS", address=address, port=port)
                return
            finally:
                self._dns_tried.set()
            await asyncio.sleep(backoff.next_s(1.0))

    async def _save_snapshots(self) -> None:
        """Write a snapshot some time after each change, and when the proxy stops."""
        while True:
            await self._unsaved.wait()
            try:
                await asyncio.sleep(SNAPSHOT_GAP_S)
            finally:  # The next process answers the waiting DNS queries from the snapshot.
                self._unsaved.clear()
                if self._informer.synced.is_set():
                    await self._save_snapshot()

    async def _save_snapshot(self) -> None:
        try:
            async with self._saving:
                await asyncio.to_thread(snapshot.save_encoded, self._snapshot, self.state.encoded())
        except OSError as error:
            log.warning("snapshot was not written", why=str(error))
