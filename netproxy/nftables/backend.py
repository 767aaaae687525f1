"""The `PacketFilter` implementation for nftables.

A change adds and deletes a few elements. A full load, at startup or after someone else changed the
table, builds a new table beside the old one, in several transactions. The new table is attached to
the hooks only when it is complete, and the old one is deleted after that, so no connection fails in
between. Tables are therefore numbered: holdfast-services-1, holdfast-services-2 and so on.

The large maps are never listed. Instead, every change replaces the number in the table's set
"revision", and so fails if the table was deleted or restored from a copy. After `forget`, the
backend also checks that each chain has the expected number of rules and that no set was flushed.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import secrets
from collections import Counter
from collections.abc import Collection, Iterable

import structlog

from holdfast.netproxy.filters import ApplyResult, FilterError, PortChanges
from holdfast.netproxy.forwarding import Forwarding, PortProtocol, ProxySite, ServicePort
from holdfast.netproxy.nftables import affinity, netlink
from holdfast.netproxy.nftables.elements import ElementKey
from holdfast.netproxy.nftables.layout import (
    DISPATCHERS,
    IPV4,
    IPV6,
    EndpointDispatcher,
    NftChain,
    NftFamily,
    TableLayout,
)
from holdfast.netproxy.nftables.library import LibNftables
from holdfast.netproxy.nftables.table import ServiceTable

TABLE_PREFIX = "holdfast-services-"

_TABLE = re.compile(rf"ip6? {TABLE_PREFIX}\d+")
_PROBE = 0
"""The number of the temporary table that `probe` creates."""

log = structlog.get_logger()


class NftablesFilter:
    """A `PacketFilter` for the address family of the site's ranges. Calls must not overlap."""

    def __init__(self, library: LibNftables) -> None:
        self._library = library
        self._ports: Counter[ServicePort] = Counter()
        self._table: ServiceTable | None = None  # None forces a full load.
        self._verified = False
        self._edited: set[str] = set()
        self._is_damaged = False  # Whether the next full load repairs another program's change.

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        """Sync the rules to the desired state. Nothing is written if they already match."""
        ports = Counter(wanted.ports)
        removed, added = self._ports - ports, ports - self._ports
        changes = PortChanges(tuple(removed.elements()), tuple(added.elements()))
        return await self.update(wanted.site, changes)

    async def update(self, site: ProxySite, changes: PortChanges) -> ApplyResult:
        """Apply the changes, at a cost that does not depend on the other ports."""
        changes.apply_to(self._ports)
        # The kernel's state is unknown until all transactions have succeeded.
        table, self._table = self._table, None
        verified, self._verified = self._verified, True
        edited, self._edited = self._edited, set()
        if table and table.layout == TableLayout.of(site):
            try:
                if not verified:
                    await self._verify(table, edited)
                    verified = True
                result = await self._write(table, site, changes)
                await self._delete_stale_affinity(table)
            except FilterError as error:
                log.warning("reloading the nftables rules", why=str(error))
                tables = await _tables(table.layout.family)
                self._is_damaged = not verified or table.name not in tables
            else:
                self._table = table
                return result
        return await self._load(site)

    def forget(self, edited: Collection[str] = ()) -> None:
        """Make the next `apply` or `update` check the table, and reload it if it was changed."""
        self._verified = False
        self._edited.update(edited)

    async def remove(self, families: Iterable[NftFamily] = (IPV4, IPV6)) -> None:
        """Delete the Service tables of these families. A host without nftables has none."""
        self._table = None
        try:
            tables = [table for family in families for table in await _tables(family)]
        except FilterError:
            return
        await self._delete(tables)

    async def absent(self, wanted: Forwarding) -> list[str]:
        """Return one message for each fixed chain that is missing or changed."""
        layout = TableLayout.of(wanted.site)
        tables = await _tables(layout.family)
        if not tables:
            return [f"nftables: no table {layout.family.name} {TABLE_PREFIX}N"]
        chains = [*layout.base_chains(), *layout.regular_chains()]
        # During a full load there are two tables, and one complete table is enough.
        return min([await _rule_count_errors(table, chains) for table in tables], key=len)

    async def probe(self, site: ProxySite) -> None:
        """Raise FilterError unless the library and the kernel support every kind of rule.

        The rules go into a temporary table, and no packet sees them.
        """
        layout = TableLayout.of(site)
        table = ServiceTable(f"{layout.family.name} {TABLE_PREFIX}{_PROBE}", layout, 0)
        chains = [
            layout.pick_chain(DISPATCHERS[0], PortProtocol.TCP, 2),
            layout.all_ports_chain(2),
            layout.remember_chain(DISPATCHERS[0], 1),
            *(chain._replace(hook="") for chain in layout.base_chains()),
        ]
        # The empty base chain shows that the kernel has NAT for nftables.
        chains.append(layout.base_chains()[0]._replace(name="probe", rules=()))
        # Ask the kernel first, because libnftables exits the process if it has no netfilter socket.
        if table.name in await _tables(layout.family):
            await self._delete([table.name])
        await self._library.run(table.creation())
        try:
            # A second transaction, because some versions fail only on maps that exist already.
            await self._library.run(
                "\n".join(line for chain in chains for line in chain.commands(table.name))
            )
        finally:
            await self._delete([table.name])

    async def _load(self, site: ProxySite) -> ApplyResult:
        """Replace the kernel's tables by a new one that has all ports."""
        layout = TableLayout.of(site)
        existing = await _tables(layout.family)
        number = max(map(_number, existing), default=0) + 1
        active = [name for name in existing if await _is_active(name, layout)]
        await self._delete(name for name in existing if name not in active)
        name = f"{layout.family.name} {TABLE_PREFIX}{number}"
        table = ServiceTable(name, layout, secrets.randbits(32))
        await self._library.run(table.creation())
        result = await self._write(table, site, PortChanges(added=tuple(self._ports.elements())))
        if active and table.sticky:
            await self._copy_affinity(active[-1], table)
        await self._library.run(table.activation())
        await self._delete(active)
        self._table = table
        restored = ("nftables rules of Services",) if self._is_damaged else ()
        self._is_damaged = False
        return ApplyResult(result.written + len(table.chains()), restored=restored)

    async def _write(
        self, table: ServiceTable, site: ProxySite, changes: PortChanges
    ) -> ApplyResult:
        written = deleted = 0
        for transaction in table.transactions(site, changes):
            await self._library.run(transaction.commands)
            written += transaction.written
            deleted += transaction.deleted
        return ApplyResult(written, deleted)

    async def _verify(self, table: ServiceTable, edited: set[str]) -> None:
        """Raise FilterError if another program has changed the tables."""
        if table.name.split()[-1] in edited:
            raise FilterError(f"table {table.name} was edited")
        if await _tables(table.layout.family) != [table.name]:
            raise FilterError(f"table {table.name} was deleted, or an older table was restored")
        await self._library.run(table.next_revision())
        if errors := await _rule_count_errors(table.name, table.chains()):
            raise FilterError(errors[0])
        for name in +table.sizes:  # The plus selects the sets that should have elements.
            if await asyncio.to_thread(netlink.is_empty, table.name, name):
                raise FilterError(f"{table.name}: {name} was flushed")

    async def _delete(self, tables: Iterable[str]) -> None:
        """Delete the tables, whether or not they exist."""
        for table in tables:
            await self._library.run(f"add table {table}\ndelete table {table}")

    async def _delete_stale_affinity(self, table: ServiceTable) -> None:
        """Delete the affinity entries of the endpoints that left."""
        for dispatcher in DISPATCHERS:
            if dispatcher.sticky_map in table.stale_affinity:
                entries = await asyncio.to_thread(
                    _read_affinity, table.name, dispatcher, table.sticky
                )
                stale = [entry for entry in entries if entry.stale]
                for commands in affinity.delete_transactions(table.name, stale):
                    await self._library.run(commands)
        table.stale_affinity.clear()

    async def _copy_affinity(self, source: str, table: ServiceTable) -> None:
        """Copy the affinity entries whose endpoints remain. A damaged source table is skipped."""
        for dispatcher in DISPATCHERS:
            with contextlib.suppress(FilterError):
                entries = await asyncio.to_thread(_read_affinity, source, dispatcher, table.sticky)
                kept = [entry for entry in entries if not entry.stale]
                for commands in affinity.add_transactions(table.name, kept):
                    await self._library.run(commands)


async def _tables(family: NftFamily) -> list[str]:
    """Return the Service tables of a family, oldest first."""
    tables = await asyncio.to_thread(netlink.list_tables, family.name)
    return sorted(filter(_TABLE.fullmatch, tables), key=_number)


def _number(table: str) -> int:
    return int(table.rpartition("-")[2])


async def _is_active(table: str, layout: TableLayout) -> bool:
    """Return whether a table is attached to the hooks, which an interrupted load's table is not."""
    counts = await asyncio.to_thread(netlink.rule_counts, table)
    return _number(table) != _PROBE and any(counts[chain.name] for chain in layout.base_chains())


async def _rule_count_errors(table: str, chains: Iterable[NftChain]) -> list[str]:
    """Return one message for each chain that has the wrong number of rules."""
    counts = await asyncio.to_thread(netlink.rule_counts, table)
    return [
        f"{table}: chain {chain.name} has {counts[chain.name]} rules instead of {len(chain.rules)}"
        for chain in chains
        if counts[chain.name] != len(chain.rules)
    ]


def _read_affinity(
    table: str, dispatcher: EndpointDispatcher, sticky: set[ElementKey]
) -> list[affinity.AffinityEntry]:
    addresses, ports = (netlink.map_elements(table, name) for name in dispatcher.affinity_maps)
    return affinity.decode(dispatcher, addresses, ports, sticky)
