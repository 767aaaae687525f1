"""Keep the WireGuard device, its peers and its packet rules in step with the plan and the links.

The router calls `apply` before it writes routes, and `run` exchanges hellos in between. The packet
rules come first in each sync, so a failure of anything else drops pod traffic instead of exposing
it. The device stays when netproxy exits, and the links are saved for the next process.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace

import structlog

from holdfast.api.objects.node_network import (
    UNREACHABLE_MAX,
    WIREGUARD_PORT,
    EncryptionStage,
    NetworkReport,
)
from holdfast.netproxy.config import NetproxyConfig
from holdfast.netproxy.filters import FilterError
from holdfast.netproxy.nftables.library import LibNftables
from holdfast.netproxy.nftables.netlink import is_any_empty
from holdfast.netproxy.policy.netlink import count_rules
from holdfast.netproxy.routes import inventory, probes
from holdfast.netproxy.routes.echo import EchoSocket
from holdfast.netproxy.wireguard import device, masqueraded, rules
from holdfast.netproxy.wireguard.keys import WireGuardKeys
from holdfast.netproxy.wireguard.links import (
    HELLO_TIMEOUT_S,
    QUICK_MISSES_MAX,
    Hello,
    MeshLinks,
)
from holdfast.netproxy.wireguard.peers import MeshPlan, link_address, link_id
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.process.concurrency import wait_for_event

TICK_S = 1.0
SYNC_S = 3.0
"""The longest interval between two readings of the device."""
HELLOS_IN_FLIGHT_MAX = 128
"""No tick sends more hellos while this many await their answer, because each holds a socket."""

log = structlog.get_logger()


class WireGuardMesh:
    """The WireGuard of one node. Start `run` as a task.

    `path_changed` gets the name of each peer whose path has changed. `on_restored` is called
    with the name of the packet rules once they are back after another program removed them.
    """

    def __init__(
        self,
        config: NetproxyConfig,
        path_changed: Callable[[str], None],
        on_restored: Callable[[str], None] = lambda _: None,
    ) -> None:
        self.device = device.name_for(config.directory)
        self.problem = ""
        """Why the last sync failed, or ""."""
        self.has_lost_routes = False
        """Set when the device was created again. The router clears it."""
        self._path_changed = path_changed
        self._on_restored = on_restored
        self._keys = WireGuardKeys(config.directory / "wireguard.keys")
        self._links_file = config.directory / "wireguard.links"
        try:
            self.links = MeshLinks(json.loads(self._links_file.read_bytes()))
        except (OSError, ValueError, TypeError, AttributeError):
            self.links = MeshLinks({})
        self._plan = MeshPlan()
        self._mtus = 0, 0
        self._sockets = EchoSocket(self._answer), EchoSocket(self._answer)
        self._generation = 0  # That of the key in the device.
        self._in_flight = 0
        self._lock = asyncio.Lock()
        self._wake = asyncio.Event()
        # What the last sync wrote.
        self._table = ""
        self._rule_count = 0
        self._has_lost_rules = False
        self._carried_over: set[str] = set()
        self._settings: tuple[tuple[str, ...], int, int] | None = None
        self._paths: dict[str, tuple[str, bool, str]] = {}
        self._saved = self.links.save()
        self._synced_at = -math.inf

    def forget(self) -> None:
        """Make the next sync repair whatever other programs have changed."""
        self._table, self._settings = "", None

    def owned(self) -> Iterable[str]:
        """Return the names of the device and of its addresses, routes and routing rules."""
        return inventory.of_wireguard(self.device, self._settings[0]) if self._settings else ()

    def report(self) -> NetworkReport:
        """Return what other nodes need to know about this one."""
        own, key, next_key = self._plan.own, self._keys.current, self._keys.next
        if not self._plan.is_on:
            return NetworkReport()
        if self.problem or key is None:
            return replace(own.report, stage=EncryptionStage.OFF)
        waiting_for = self.links.unaware_of(next_key.public) if next_key else []
        return NetworkReport(
            own.stage,
            key.generation,
            key.public,
            next_key.public if next_key else "",
            key.rotation,
            self.links.public_endpoint() if own.nat_address else "",
            tuple((self.links.unprepared() or waiting_for)[:UNREACHABLE_MAX]),
        )

    async def apply(self, plan: MeshPlan, mtu: int, hosts_mtu: int) -> None:
        """Set up what a plan needs. `hosts_mtu` is the MTU towards the peers' own addresses."""
        if (plan, (mtu, hosts_mtu)) == (self._plan, self._mtus) and self._table:
            return
        async with self._lock:
            self._plan, self._mtus = plan, (mtu, hosts_mtu)
            self.links.set_peers(plan.peers)
            await self._sync()
        self._wake.set()

    async def turn_off(self) -> None:
        """Remove the device and the rules, if this node has had them. Raises OSError."""
        if not (self._plan.is_on or self._links_file.exists()):
            return
        async with self._lock:
            await remove()
            self._links_file.unlink(missing_ok=True)
            self._plan, self.links, self._saved, self.problem = MeshPlan(), MeshLinks({}), {}, ""
            self._carried_over, self._rule_count, self._has_lost_rules = set(), 0, False
            self.forget()
        self._wake.set()

    async def refresh(self, edited: Collection[str] = ()) -> None:
        """Read the device's counters now, and sync it. `edited` names tables to write again."""
        async with self._lock:
            if self._plan.is_on:
                if rules.TABLE_NAME in edited:
                    self._discard_rules()
                await self._sync()

    async def run(self, after_tick: Callable[[], None]) -> None:
        """Exchange hellos until cancelled."""
        self._wake, self._in_flight = asyncio.Event(), 0
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    self._wake.clear()
                    if self._needs_sync():
                        await self.refresh()
                    self._listen(self._plan)
                    may_send = not self.problem and self._in_flight < HELLOS_IN_FLIGHT_MAX
                    if may_send:
                        for hello in self.links.due_hellos(time.monotonic()):
                            self._in_flight += 1
                            group.create_task(self._send(hello))
                    after_tick()
                    await wait_for_event(self._wake, TICK_S if self._plan.is_on else None)
        finally:
            self._listen(MeshPlan())

    def _needs_sync(self) -> bool:
        age_s = time.monotonic() - self._synced_at
        if self.problem:
            return age_s >= HELLO_TIMEOUT_S
        misses = (link.misses for link in self.links.links.values())
        is_busy = self._keys.next or any(0 < count < QUICK_MISSES_MAX for count in misses)
        is_due = age_s >= (TICK_S if is_busy else SYNC_S)
        return is_due or self.links.paths() != self._paths

    # --- hellos -----------------------------------------------------------------------------------

    def _listen(self, plan: MeshPlan) -> None:
        for slot, echo in enumerate(self._sockets):
            echo.listen(link_address(link_id(plan.pod_ranges), slot) if plan.is_on else "")

    def _answer(self, sender: str, question: bytes) -> bytes | None:
        answer = self.links.answer(sender, question)
        self._wake_on_change()
        return answer

    async def _send(self, hello: Hello) -> None:
        echo = self._sockets[self._generation % 2]
        with probes.send_probe(echo.address, hello.address) as probe:
            reply = await echo.ask(hello.address, hello.body, HELLO_TIMEOUT_S)
            answer = reply.body if reply else None
            self.links.record(hello, answer, kernel_answered=probes.was_answered(probe))
        self._in_flight -= 1
        self._wake_on_change()

    def _wake_on_change(self) -> None:
        if self.links.has_changed:
            self.links.has_changed = False
            self._wake.set()

    # --- syncs ------------------------------------------------------------------------------------

    async def _sync(self) -> None:
        self._synced_at, errors = time.monotonic(), []
        # The rules come twice, because reading the device can prove a peer's address.
        for step in (self._verify_rules, self._sync_rules, self._sync_device, self._sync_rules):
            try:
                await step()
            except (OSError, FilterError) as error:
                errors.append(f"WireGuard cannot be set up: {error}")
        self.problem = errors[0] if errors else ""
        if (saved := self.links.save()) != self._saved or not self._links_file.exists():
            with contextlib.suppress(OSError):  # The next process then finds the paths again.
                data, path = json.dumps(saved).encode(), self._links_file
                await asyncio.to_thread(atomic_files.write, path, data, Durability.OLD_OR_NEW)
                self._saved = saved

    async def _verify_rules(self) -> None:
        is_flushed = await asyncio.to_thread(is_any_empty, rules.filled_sets(self._table))
        if is_flushed or await asyncio.to_thread(count_rules, rules.TABLE_NAME) < self._rule_count:
            self._discard_rules()

    def _discard_rules(self) -> None:
        self._table, self._carried_over, self._has_lost_rules = "", set(), True

    async def _sync_rules(self) -> None:
        table = rules.build_table(self.device, self._plan, self.links)
        if table == self._table:
            return
        destinations = {
            destination
            for name, peer in self._plan.at_least(EncryptionStage.SENDING).items()
            for destination in (*peer.node.pod_ranges, *self.links.host_addresses(name))
        }
        if new := destinations - self._carried_over:
            await self._carry_over(new)
            await LibNftables().run(table)
            await self._carry_over(new)  # For the connections that began during the first pass.
        await LibNftables().run(table)
        self._table, self._carried_over = table, destinations
        self._rule_count = rules.rule_count(table)
        if self._has_lost_rules:
            self._has_lost_rules = False
            self._on_restored("nftables rules of WireGuard")

    async def _carry_over(self, destinations: set[str]) -> None:
        """Move open connections to WireGuard. Replace the table afterwards."""
        await LibNftables().run(f"add table {rules.TABLE}\n{rules.HOLD_UNKNOWN_SEGMENTS}")
        try:
            if count := await asyncio.to_thread(masqueraded.carry_over, destinations):
                log.info("masqueraded connections moved to WireGuard", connections=count)
        except OSError as error:
            log.warning("masqueraded connections were not moved to WireGuard", why=str(error))

    async def _sync_device(self) -> None:
        name, links = self.device, self.links
        await self._keys.load(self._plan.own.rotation)
        try:
            state = await device.read(name)
        except TimeoutError:
            raise
        except OSError:
            await device.create(name)
            log.info("WireGuard started", device=name, implementation=device.implementation(name))
            self._settings, self.has_lost_routes = None, True
            state = await device.read(name)
        if (settings := (self._plan.pod_ranges, *self._mtus)) != self._settings:
            await device.configure(name, *settings)
            self._settings = settings
        if state.port != WIREGUARD_PORT:
            await device.listen(name)
        await device.enlarge_buffers(name)
        await self._rotate()
        key = await self._keys.load(self._plan.own.rotation)
        if state.public_key != key.public:
            await device.set_key(name, key.private)
            links.greet(links.links)
            # The peers drop this node's traffic until they know the key, so none may wait.
            for peer, link in links.links.items():
                if link.is_up:
                    self._sockets[key.generation % 2].notify(links.peers[peer].keys[link.key])
        self._generation = key.generation
        paths = links.paths()
        await device.change_peers(name, links.changes(state.peers, time.monotonic()))
        for peer, (_, is_up, relay) in paths.items():
            if self._paths.get(peer, ("", False, ""))[1:] != (is_up, relay):
                log.info("WireGuard path changed", peer=peer, direct=is_up, relay=relay)
                self._path_changed(peer)
        self._paths = paths

    async def _rotate(self) -> None:
        """Take the next step of a key rotation. A full disk only delays it."""
        keys, own = self._keys, self._plan.own
        try:
            await keys.prepare(own.rotation)
            is_published = keys.next and keys.next.public == own.report.next_key
            if is_published and not self.links.unaware_of(own.report.next_key):
                await keys.switch()
                log.info("WireGuard key replaced")
        except OSError as error:
            log.warning("WireGuard key was not replaced", why=str(error))


async def remove() -> None:
    """Remove the device and the rules. The keys stay. Raises OSError."""
    with contextlib.suppress(FilterError):  # A host without libnftables has no rules.
        await LibNftables().run(rules.REMOVE)
    await device.remove()
