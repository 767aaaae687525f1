"""Notice when another program may have removed something that netproxy put into the kernel.

This only says which parts to check. Each part compares the kernel with what it last wrote, and only
a difference leads to a write and an Event. A transaction of netproxy that is not recognized as its
own, as in a PID namespace, therefore costs one check and nothing else.

A comparison only counts rules and looks for empty sets, because listing large maps takes seconds.
It would miss a single replaced rule or element, so a table that the command `nft` has edited is
written again in any case. netproxy never runs that command.

The parts are the routes of protocol 72, the addresses on `lo`, the vxlan and WireGuard devices with
their addresses, neighbours and forwarding entries, routing rule and table 72, the nftables tables,
the iptables chains `HOLDFAST-*` with the jumps to them, and the sysctls. The kernel reports changes
of most of them. The sysctls other than forwarding, and iptables-legacy, are checked every second.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Collection
from enum import StrEnum

from holdfast.netproxy import subprocesses
from holdfast.netproxy.iptables import rules as iptables
from holdfast.netproxy.nftables.backend import TABLE_PREFIX
from holdfast.netproxy.nftables.layout import REVISION
from holdfast.netproxy.policy import ruleset as policy
from holdfast.netproxy.routes import kernel, sysctls
from holdfast.netproxy.routes.paths import DEVICE, FEDERATION_DEVICE
from holdfast.netproxy.wireguard import rules as wireguard
from holdfast.system.netlink import notifications
from holdfast.system.netlink.notifications import RoutingChange, RuleDeletion
from holdfast.system.process.concurrency import wait_for_event


class KernelPart(StrEnum):
    """The parts of the kernel's state that are checked separately."""

    ROUTES = "routes"
    """Also links, addresses, routing rules and neighbour entries."""
    SERVICE_RULES = "service rules"
    POLICY_RULES = "policy rules"
    WIREGUARD_RULES = "WireGuard rules"
    SYSCTLS = "sysctls"


def affected_parts(deletion: RuleDeletion) -> set[KernelPart]:
    """Return the parts from which a transaction has deleted something."""
    tables, parts = deletion.tables, set()
    changed = tables | {table for table, _ in deletion.sets}
    # Only netproxy advances a table's revision. A check does that too, and must not cause another.
    changed -= {table for table, name in deletion.sets if name == REVISION}
    if any(table in iptables.TABLES or table.startswith(TABLE_PREFIX) for table in changed):
        parts.add(KernelPart.SERVICE_RULES)
    if not changed.isdisjoint(policy.TABLES):
        parts.add(KernelPart.POLICY_RULES)
    if wireguard.TABLE_NAME in changed:
        parts.add(KernelPart.WIREGUARD_RULES)
    return parts


def edited_tables(deletion: RuleDeletion) -> set[str]:
    """Return the tables in which the command `nft` has deleted or replaced something."""
    if deletion.program != "nft":
        return set()
    return {*deletion.tables, *(table for table, _ in deletion.sets)}


class DriftWatcher:
    """Calls `check` with the parts that may have changed, and the names of the edited tables.

    Start `run` as a task.
    """

    def __init__(
        self,
        families: Collection[str],
        wireguard_device: str,
        check: Callable[[set[KernelPart], set[str]], Awaitable[None]],
    ) -> None:
        self._families = families
        self._wireguard_device = wireguard_device
        self._check = check
        self._suspects: set[KernelPart] = set()
        self._edited: set[str] = set()
        self._notified = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(notifications.watch_routing(self._on_routing))
            group.create_task(notifications.watch_rules(self._on_rules))
            await self._check_forever()

    async def _check_forever(self) -> None:
        loop, settings = asyncio.get_running_loop(), self._read_sysctls()
        started_at = loop.time()
        while True:
            await wait_for_event(self._notified, started_at + notifications.POLL_S - loop.time())
            if self._notified.is_set():
                await asyncio.sleep(notifications.SETTLE_S)
            self._notified.clear()
            started_at = loop.time()
            parts, self._suspects = self._suspects, set()
            edited, self._edited = self._edited, set()
            before, settings = settings, self._read_sysctls()
            if settings != before:
                parts.add(KernelPart.SYSCTLS)
                # Check once more, because the same change may follow the repair before a reading.
                self._suspect(KernelPart.SYSCTLS)
            if parts:
                await self._check(parts, edited)
                await asyncio.sleep(notifications.pause_after(loop.time() - started_at))

    def _read_sysctls(self) -> dict[str, str]:
        return sysctls.read_values(self._families, sysctls.rp_filter_of(self._wireguard_device))

    def _suspect(self, *parts: KernelPart) -> None:
        if parts:
            self._suspects.update(parts)
            self._notified.set()

    def _on_routing(self, change: RoutingChange) -> None:
        # The kernel drops a link's routes silently when it goes down. They can return only with the
        # route to the link's own network, which is announced, so other links need no attention.
        own_links = "", "lo", DEVICE, FEDERATION_DEVICE, self._wireguard_device
        if change.is_sysctl:
            self._suspect(KernelPart.SYSCTLS)
        elif change.link in own_links and change.added_by != kernel.PROTOCOL:
            self._suspect(KernelPart.ROUTES)

    def _on_rules(self, deletion: RuleDeletion | None) -> None:
        if deletion is None:
            self._suspect(*KernelPart)
        elif not _is_own(deletion) and (parts := affected_parts(deletion)):
            self._edited |= edited_tables(deletion)
            self._suspect(*parts)


def _is_own(deletion: RuleDeletion) -> bool:
    threads = (thread.native_id for thread in threading.enumerate())
    return deletion.sender in subprocesses.recent_pids or deletion.thread in threads
