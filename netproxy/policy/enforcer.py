"""Keep the kernel's policy tables in step with a `PolicyState`.

Tables that an earlier process left may be newer than its checkpoint, the state that it saved on
disk. They stay untouched until the leader has sent the state, and the checkpoint is loaded into the
kernel only if they are missing. libnftables is not loaded unless there are tables to read, write or
delete.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from pathlib import Path

import structlog

from holdfast.api.rpc.v1.policies_pb2 import PolicyUpdate
from holdfast.netproxy.filters import FilterError
from holdfast.netproxy.nftables.library import LibNftables
from holdfast.netproxy.nftables.netlink import is_any_empty
from holdfast.netproxy.policy import netlink, rules
from holdfast.netproxy.policy.domains import AdmittedAddresses, matching_domains
from holdfast.netproxy.policy.ruleset import TABLES, PolicyRuleset, delete_commands, other_table
from holdfast.netproxy.policy.state import PolicyState

BRIDGE_SYSCTLS = {"ip": "bridge-nf-call-iptables", "ip6": "bridge-nf-call-ip6tables"}
BRIDGE_SYSCTL_DIRECTORY = Path("/proc/sys/net/bridge")

log = structlog.get_logger()


class PolicyEnforcer:
    """The policy tables of this network namespace. Pass updates to `receive`, then call `sync`."""

    def __init__(self, state: PolicyState) -> None:
        self.has_lost_rules = False
        """Set when another program has removed rules. The caller of `sync` clears it."""
        self.edited_tables: set[str] = set()
        """The tables that another program has edited. The next `sync` with `verify` clears it."""
        self._state = state
        self._nftables = LibNftables()
        self._admitted = AdmittedAddresses()
        # Held across all transactions of one call of `sync` or `admit`.
        self._lock = asyncio.Lock()
        # None if there are no tables, or if their contents are unknown.
        self._ruleset: PolicyRuleset | None = None
        # The name of the tables in force, "" if there are none, or None until that is known.
        self._table: str | None = None
        # The DNS names and wildcards that have sets in those tables.
        self._domains: set[str] = set()
        # Whether the leader has sent an update to this process.
        self._has_received = False
        # Whether the tables in force are still those of an earlier process.
        self._is_inherited = False
        self._veths_are_stale = True

    def receive(self, update: PolicyUpdate) -> None:
        """Apply an update from the leader to the state. A split update must be merged first."""
        self._state.apply(update)
        self._has_received = True
        self._veths_are_stale |= bool(update.pods)

    async def sync(self, *, verify: bool = False) -> None:
        """Make the kernel enforce the state. With `verify`, also restore rules that were flushed.

        Raises FilterError or OSError. The earlier rules then stay in force, and the next call
        replaces the tables.
        """
        async with self._lock:
            if self._table is None or (verify and self._state.active):
                await self._inspect()
            if self._is_inherited and not self._has_received:
                return
            if self._state.active:
                await self._bind_veths()
            # An update may have deactivated the state while the bridge ports were being read.
            if self._state.active:
                await self._write()
            else:
                await self._deactivate()

    async def admit(self, name: str, addresses: Sequence[str], ttl_s: int) -> None:
        """Allow the addresses of a DNS answer for the egress rules that match the queried name.

        Raises FilterError. Call `sync` with `verify` then, which writes the addresses again.
        """
        if self._table is None and self._state.active:  # DNS is served before the first sync.
            async with self._lock:
                with contextlib.suppress(OSError):  # `sync` reports this error.
                    await self._inspect()
        if not self._domains or not matching_domains(name, self._domains):
            return
        async with self._lock:
            table, now = self._table or "", time.monotonic()
            commands = []
            for domain in matching_domains(name, self._domains):
                # `sync` leaves inherited tables alone, so only a later answer repairs a failure.
                commands += self._admitted.admit(
                    table, domain, addresses, ttl_s, now, renew=self._is_inherited
                )
            try:
                if commands:
                    await self._nftables.run("\n".join(commands))
            except FilterError:
                self._ruleset = None  # The next sync refills the sets from `_admitted`.
                raise

    def bypass(self) -> str:
        """Return why traffic between pods of this node bypasses the rules, or "" if it does not."""
        families = set(map(rules.family_of, self._state.site.pod_cidrs))
        if not self._state.active:
            return ""
        for family in sorted(families):
            name = BRIDGE_SYSCTLS[family]
            with contextlib.suppress(OSError):
                if (BRIDGE_SYSCTL_DIRECTORY / name).read_text().strip() == "1":
                    continue
            return f"net.bridge.{name} is not 1, so policies do not apply between this node's pods"
        return ""

    async def _inspect(self) -> None:
        """Find the tables in force, and discard the ruleset if they have lost rules."""
        self._veths_are_stale = True
        edited, self.edited_tables = self.edited_tables, set()
        if self._ruleset is not None:
            count = await asyncio.to_thread(netlink.count_rules, self._ruleset.table)
            is_flushed = await asyncio.to_thread(is_any_empty, self._ruleset.filled_sets())
            if is_flushed or count != self._ruleset.rule_count or self._ruleset.table in edited:
                log.warning("policy rules were changed by another program, and are restored")
                self._ruleset, self.has_lost_rules = None, True
            return
        is_first = self._table is None
        table = await asyncio.to_thread(_table_in_force)
        self.has_lost_rules |= bool(self._table) and not table
        if is_first and table:
            await self._adopt_domains(table)
        self._table, self._is_inherited = table, bool(table) and (is_first or self._is_inherited)

    async def _adopt_domains(self, table: str) -> None:
        """Take over the addresses that an earlier process admitted, which pods may have cached."""
        domains = {
            domain
            for policy in self._state.policies.values()
            for rule in policy.egress
            for domain in rule.domain_names
        }
        for domain in domains:
            for family in rules.ADDRESS_TYPES:
                container = rules.domain_set(domain, family)
                with contextlib.suppress(FilterError):  # These tables do not have the domain.
                    listing = await self._nftables.run(f"list set inet {table} {container.name}")
                    self._admitted.adopt(container, listing, time.monotonic())
                    self._domains.add(container.domain)

    async def _bind_veths(self) -> None:
        """Match pods to bridge ports, rereading the ports if more pods arrive during the read.

        Those pods would otherwise get their rules without being bound to their ports.
        """
        while self._veths_are_stale:
            self._veths_are_stale = False
            bound = set(self._state.veths.values())
            try:
                ports = await asyncio.to_thread(netlink.bridge_ports, bound)
            except OSError:
                self._veths_are_stale = True
                raise
            self._state.bind_veths(ports)

    async def _write(self) -> None:
        is_replacement = self._ruleset is None
        ruleset = self._ruleset or PolicyRuleset(other_table(self._table or ""))
        self._ruleset, now = None, time.monotonic()
        transactions = ruleset.sync(self._state, lambda key: self._admitted.elements(key, now))
        # From here on, `admit` must wait for the lock for a new domain too, or its DNS answer would
        # be missed.
        previous = self._domains
        self._domains = previous | ruleset.domains
        try:
            for transaction in transactions:
                await self._nftables.run(transaction)
        except FilterError:
            self._domains = previous
            raise
        self._ruleset, self._table, self._domains = ruleset, ruleset.table, set(ruleset.domains)
        self._is_inherited = False
        self._admitted.retain(self._domains)
        if is_replacement:
            await self._nftables.run("\n".join(delete_commands(other_table(ruleset.table))))

    async def _deactivate(self) -> None:
        self._state.take_changes()
        self._ruleset, self._domains, self.edited_tables = None, set(), set()
        self._admitted.retain(())
        if self._table:
            await _delete_tables()
            self._table = ""


async def remove_tables() -> None:
    """Delete the policy tables, if there are any. Raises FilterError or OSError."""
    if any([await asyncio.to_thread(netlink.count_rules, table) for table in TABLES]):
        await _delete_tables()


async def _delete_tables() -> None:
    await LibNftables().run(
        "\n".join(command for table in TABLES for command in delete_commands(table))
    )


def _table_in_force() -> str:
    """Return the name of the tables that have base chains, or "" if none do."""
    return next((table for table in TABLES if netlink.count_rules(table, rules.INGRESS_CHAIN)), "")
