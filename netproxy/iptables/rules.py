"""Value types for iptables rules, tables and changes.

A rule supports only the few matches that the proxy uses, so that the formatter, the fake and the
tracer can each cover all of them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

PREFIX = "HOLDFAST-"
"""The prefix of all of Holdfast's chains. Any other chain belongs to another program."""

CHAIN_NAME_MAX = 28
"""Linux's XT_EXTENSION_MAXNAMELEN, minus the terminating zero."""

NAT, FILTER = "nat", "filter"
TABLES = (NAT, FILTER)

BUILT_IN = {
    NAT: ("PREROUTING", "INPUT", "OUTPUT", "POSTROUTING"),
    FILTER: ("INPUT", "FORWARD", "OUTPUT"),
}


class RuleAction(StrEnum):
    """The action that a rule takes on a matching packet."""

    JUMP = "jump"  # `to` is a chain.
    RETURN = "RETURN"
    ACCEPT = "ACCEPT"
    DROP = "DROP"
    REJECT = "REJECT"  # Send a TCP reset or "port unreachable".
    DNAT = "DNAT"  # `to` is "address:port", or an address alone to keep the port.
    MARK = "mark"  # Set the masquerade bit.
    UNMARK = "unmark"  # Clear the masquerade bit.
    MASQUERADE = "MASQUERADE"
    CLAMP_MSS = "clamp"  # Lower a TCP SYN's segment size to the route's MTU. Requires "tcp".


TERMINAL = frozenset(
    {RuleAction.ACCEPT, RuleAction.DROP, RuleAction.REJECT, RuleAction.DNAT, RuleAction.MASQUERADE}
)
"""The actions after which no further rule of the hook sees the packet."""


@dataclass(frozen=True, slots=True)
class IptablesRule:
    """One iptables rule. A packet must satisfy every match that is set."""

    verb: RuleAction
    """The rule's action, which iptables calls its target (`-j`)."""
    to: str = ""
    """The chain to jump to, or the destination of a DNAT: "address:port" or "address"."""
    source: str = ""
    """A range such as "10.0.0.0/8", negated by a leading "!". The same holds for `destination`."""
    destination: str = ""
    protocol: str = ""
    comment: str = ""
    port: int = 0
    """The destination port, which requires `protocol`."""
    local: bool = False
    """Matches a destination that is one of this host's addresses."""
    states: tuple[str, ...] = ()
    """Matches these conntrack states."""
    marked: bool | None = None
    """Matches packets with or without the masquerade bit."""
    one_in: int = 1
    """Matches one in this many packets, at random."""
    over_link: bool = False
    """Matches packets from another host or a pod, but not from a local process."""
    from_here: bool = False
    """Matches a source that is one of this host's addresses."""
    recent: str = ""
    """The name of a `recent` list, to which the source is added unless `within_s` is set."""
    within_s: int = 0
    """Matches a source that was added to the `recent` list within this many seconds."""
    ipv6: bool = False
    """Selects ip6tables' spelling of REJECT and `recent`. Other rules are spelled alike."""


Lines = tuple[str, ...]
"""The rules of one chain, as iptables-save prints them without the leading "-A CHAIN "."""


@dataclass(slots=True)
class IptablesTable:
    """Holdfast's part of one table. Rules are text without the leading "-A CHAIN "."""

    chains: dict[str, Lines] = field(default_factory=dict)
    """Holdfast's own chains."""
    jumps: dict[str, Lines] = field(default_factory=dict)
    """The rules in built-in chains that jump to Holdfast's chains."""


Tables = Mapping[str, IptablesTable]


@dataclass(frozen=True, slots=True)
class TableChange:
    """The changes to make to one table."""

    table: str
    write: Mapping[str, Lines]
    """The chains to create or rewrite whole."""
    delete: tuple[str, ...] = ()
    """The chains to delete."""
    put_in: tuple[tuple[str, str], ...] = ()
    """The (built-in chain, rule) pairs to insert at the head of the chain."""
    take_out: tuple[tuple[str, str], ...] = ()
    """The (built-in chain, rule) pairs to remove."""


def compute_changes(present: Tables, wanted: Tables) -> tuple[TableChange, ...]:
    """Return the changes from `present` to `wanted`, with at most one per table.

    A chain is either rewritten whole or left alone.
    """
    changes = (_change(table, present[table], wanted[table]) for table in TABLES)
    return tuple(change for change in changes if change is not None)


def describe_missing(present: Tables, wanted: Tables) -> list[str]:
    """Return one message for each chain or jump that `present` lacks, ignoring chain contents."""
    messages = []
    for table in TABLES:
        existing, desired = present[table], wanted[table]
        messages += [
            f"{table}: no chain {chain}" for chain in desired.chains.keys() - existing.chains
        ]
        jumps = _missing(existing.jumps, desired.jumps)
        messages += [f"{table}: no rule -A {chain} {rule}" for chain, rule in jumps]
    return sorted(messages)


def damaged_tables(present: Tables, written: Tables, wanted: Tables) -> set[str]:
    """Return the tables in which `present` lacks rules that were written and are still wanted.

    A transaction from `written` to `wanted` that failed halfway does not count as damage.
    """
    return {
        name
        for name in TABLES
        if _shortened(present[name], written[name]) & _shortened(present[name], wanted[name])
    }


def _shortened(present: IptablesTable, desired: IptablesTable) -> set[str]:
    existing, chains = present.chains | present.jumps, desired.chains | desired.jumps
    return {name for name, lines in chains.items() if len(existing.get(name, ())) < len(lines)}


def _change(name: str, present: IptablesTable, desired: IptablesTable) -> TableChange | None:
    """Return the change for one table, or None if the table already matches.

    `put_in` and `take_out` are the jumps to insert into and remove from the built-in chains.
    """
    write = {
        chain: lines
        for chain, lines in desired.chains.items()
        if present.chains.get(chain) != lines
    }
    delete = tuple(chain for chain in present.chains if chain not in desired.chains)
    put_in = _missing(present.jumps, desired.jumps)
    take_out = _missing(desired.jumps, present.jumps)
    if not (write or delete or put_in or take_out):
        return None
    return TableChange(name, write, delete, put_in, take_out)


def _missing(existing: dict[str, Lines], desired: dict[str, Lines]) -> tuple[tuple[str, str], ...]:
    """Return the rules of `desired` that `existing` lacks, counting duplicates."""
    return tuple(
        (chain, rule)
        for chain, rules in desired.items()
        for rule in (Counter(rules) - Counter(existing.get(chain, ()))).elements()
    )
