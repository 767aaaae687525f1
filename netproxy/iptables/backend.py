"""The `PacketFilter` implementation for iptables.

It remembers the rules that it last wrote, and writes only the difference. It rereads the kernel's
rules at startup, after a failure and after `forget`. The next sync thus repairs rules that were
flushed or changed, and those of an earlier run are adopted without a gap.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace
from typing import Protocol

import structlog

from holdfast.netproxy.filters import ApplyResult, FilterError, PortChanges
from holdfast.netproxy.forwarding import Forwarding, PortProtocol, ProxySite, ServicePort
from holdfast.netproxy.iptables import chains, text
from holdfast.netproxy.iptables.rules import (
    FILTER,
    NAT,
    TABLES,
    IptablesRule,
    IptablesTable,
    RuleAction,
    TableChange,
    Tables,
    compute_changes,
    damaged_tables,
    describe_missing,
)

PROBE_CHAIN = "HOLDFAST-SCTP-PROBE"
_PROBE_RULE = text.format_rule(IptablesRule(RuleAction.RETURN, protocol=PortProtocol.SCTP, port=1))

log = structlog.get_logger()


class IptablesTool(Protocol):
    """Runs iptables commands, on the real kernel or on a fake."""

    async def save(self, table: str) -> str:
        """Return the output of `iptables-save -t TABLE`. Raises FilterError."""

    async def restore(self, transaction: str) -> None:
        """Run `iptables-restore --noflush` with this input. Raises FilterError."""


def accept_rules(desired: Forwarding) -> Tables:
    """Return the rules that admit the cluster's traffic, whatever INPUT's and FORWARD's policies.

    nftables mode keeps only these rules in iptables. They omit the chains that translate or refuse
    connections to Services.
    """
    table = chains.build_tables(Forwarding(replace(desired.site, allowed=None)))[FILTER]
    omitted = {chains.OUTPUT, chains.UNSERVED, chains.CLOSED, chains.OUTSIDE, chains.LOOPBACK_GUARD}
    kept = {
        chain: tuple(rule for rule in rules if rule.rpartition(" ")[2] not in omitted)
        for chain, rules in table.chains.items()
        if chain not in omitted
    }
    jumps = {hook: table.jumps[hook] for hook in ("INPUT", "FORWARD")}
    return {NAT: IptablesTable(), FILTER: IptablesTable(kept, jumps)}


class IptablesFilter:
    """A `PacketFilter` that uses iptables. Calls must not overlap.

    `build` returns the rules for a desired state. Any rule of Holdfast that it omits is removed.
    """

    def __init__(
        self, tool: IptablesTool, build: Callable[[Forwarding], Tables] = chains.build_tables
    ) -> None:
        self._tool = tool
        self._sctp = SctpProbe(tool.restore)
        self._build = build
        self._wanted: Forwarding | None = None
        self._present: Tables | None = None
        self._written: Tables | None = None  # Unlike `_present`, it outlasts `forget` and failures.

    async def apply(self, wanted: Forwarding) -> ApplyResult:
        """Sync the rules to the desired state. Nothing is written if they already match."""
        self._wanted = wanted
        wanted = await self._sctp.supported_part(wanted)
        # Use a thread, so that DNS keeps responding while thousands of new Services are processed.
        return await self._move_to(await asyncio.to_thread(self._build, wanted))

    async def update(self, site: ProxySite, changes: PortChanges) -> ApplyResult:
        """Apply the changes. All chains are built again, but only the changed ones are written."""
        assert self._wanted is not None, "`apply` comes first"
        if self._present and site == self._wanted.site and changes == PortChanges():
            return ApplyResult()
        ports: Counter[ServicePort] = Counter(self._wanted.ports)
        changes.apply_to(ports)
        return await self.apply(Forwarding(site, tuple(ports.elements())))

    def forget(self, edited: Collection[str] = ()) -> None:  # noqa: ARG002
        """Discard the cached rules, so that the next `apply` rereads and compares all of them."""
        self._present = None
        self._sctp.forget()

    async def remove(self) -> None:
        """Remove all of Holdfast's chains and jumps."""
        self.forget()
        await self._move_to({table: IptablesTable() for table in TABLES})

    async def absent(self, wanted: Forwarding) -> list[str]:
        """Return one message for each desired chain or jump that is missing. Nothing is written."""
        return describe_missing(await self._read_kernel(), self._build(wanted))

    async def _move_to(self, desired: Tables) -> ApplyResult:
        """Write the difference between the kernel's rules and `desired` in one iptables-restore."""
        present = self._present or await self._read_kernel()
        changes, damaged = compute_changes(present, desired), set()
        if changes and self._written and not self._present:
            damaged = damaged_tables(present, self._written, desired)
        # The kernel's state is unknown until the restore succeeds.
        self._present = None
        if changes:
            await self._tool.restore(text.format_transaction(changes))
        self._present = self._written = desired
        return ApplyResult(
            sum(len(change.write) for change in changes),
            sum(len(change.delete) for change in changes),
            tuple(f"iptables rules in the {table} table" for table in sorted(damaged)),
        )

    async def _read_kernel(self) -> Tables:
        saved = {table: await self._tool.save(table) for table in TABLES}
        return {
            table: await asyncio.to_thread(text.parse_saved, saved[table], table)
            for table in TABLES
        }


class SctpProbe:
    """Finds out whether iptables accepts SCTP rules. `restore` applies one transaction.

    The SCTP match is a module of its own (xt_sctp), and iptables-restore rejects a whole table if
    one rule needs a missing module. The match is therefore tried in an unused chain before it is
    first needed.
    """

    def __init__(self, restore: Callable[[str], Awaitable[None]]) -> None:
        self._restore = restore
        self._supported: bool | None = None  # None until it has been tried.

    async def supported_part(self, desired: Forwarding) -> Forwarding:
        """Return `desired`, without its SCTP ports if the kernel rejects them.

        Raises FilterError if iptables does not work at all.
        """
        if self._supported or all(port.protocol is not PortProtocol.SCTP for port in desired.ports):
            return desired
        if self._supported is None:
            self._supported = await self._probe()
        if self._supported:
            return desired
        ports = tuple(port for port in desired.ports if port.protocol is not PortProtocol.SCTP)
        return replace(desired, ports=ports)

    def forget(self) -> None:
        """Probe again at the next sync if xt_sctp was missing, since it may have been loaded."""
        self._supported = self._supported or None

    async def _probe(self) -> bool:
        rejection = ""
        try:
            await self._apply(TableChange(FILTER, {PROBE_CHAIN: (_PROBE_RULE,)}))
        except FilterError as error:
            rejection = str(error)
        # If this fails too, the cause is not SCTP.
        await self._apply(TableChange(FILTER, {}, delete=(PROBE_CHAIN,)))
        if rejection:
            log.warning("SCTP ports are not forwarded: run modprobe xt_sctp", why=rejection)
        return not rejection

    async def _apply(self, change: TableChange) -> None:
        await self._restore(text.format_transaction([change]))
