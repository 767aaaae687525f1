"""Simulate the path of a packet through Holdfast's iptables rules.

Each random match splits the path, so the result is a list of outcomes whose probabilities add up to
one, each with the rules that matched. Other programs' rules are not considered.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache

from holdfast.netproxy.iptables.rules import (
    BUILT_IN,
    FILTER,
    NAT,
    TERMINAL,
    IptablesRule,
    RuleAction,
)
from holdfast.netproxy.iptables.text import parse, probability

Chains = Mapping[str, list[str]]


@dataclass(frozen=True, slots=True)
class Packet:
    """A packet to trace. By default it is the first of its connection."""

    source: str
    destination: str
    protocol: str
    port: int
    state: str = "NEW"


class PacketAction(StrEnum):
    """What Holdfast's rules finally do with a packet."""

    DELIVERED = "delivered"
    REJECTED = "rejected"
    DROPPED = "dropped"


@dataclass(frozen=True, slots=True)
class PacketOutcome:
    """One possible outcome for a packet."""

    action: PacketAction
    destination: tuple[str, int]
    """The address and port after DNAT."""
    masqueraded: bool
    """Whether the packet leaves with this host's address as its source."""
    probability: float
    path: tuple[str, ...]
    """Each rule that matched, in order, as "table/CHAIN: rule"."""


@dataclass(frozen=True, slots=True)
class _Walker:
    """The state of a traced packet on one path through the rules. `weight` is its probability."""

    packet: Packet
    over_link: bool
    """Whether the packet arrived on a network interface, rather than from a local process."""
    weight: float = 1.0
    marked: bool = False
    masqueraded: bool = False
    blocked_as: PacketAction | None = None
    """The result if a rule rejected or dropped the packet, or else None."""
    path: tuple[str, ...] = ()


def trace(
    tables: Mapping[str, Chains],
    packet: Packet,
    *,
    made_here: bool,
    addresses: Collection[str],
) -> list[PacketOutcome]:
    """Trace a packet through the netfilter hooks, and return its possible outcomes.

    `tables` holds each table's chains with their rules as iptables-save prints them. `made_here`
    says that a local process sends the packet. `addresses` are this host's.
    """
    local = frozenset(addresses)
    first = "OUTPUT" if made_here else "PREROUTING"
    walkers = list(_hook(tables, NAT, first, [_Walker(packet, over_link=not made_here)], local))
    outcomes = []
    for walker in walkers:
        is_local = walker.packet.destination in local
        hook = "OUTPUT" if made_here else "INPUT" if is_local else "FORWARD"
        for filtered in _hook(tables, FILTER, hook, [walker], local):
            outcomes += _leave(tables, filtered, local, needs_postrouting=made_here or not is_local)
    return outcomes


def _leave(
    tables: Mapping[str, Chains], walker: _Walker, local: frozenset[str], *, needs_postrouting: bool
) -> list[PacketOutcome]:
    """Finish a trace, passing through POSTROUTING if the packet needs it and was not refused."""
    if walker.blocked_as or not needs_postrouting:
        return [_outcome(walker)]
    return [_outcome(out) for out in _hook(tables, NAT, "POSTROUTING", [walker], local)]


def _outcome(walker: _Walker) -> PacketOutcome:
    return PacketOutcome(
        walker.blocked_as or PacketAction.DELIVERED,
        (walker.packet.destination, walker.packet.port),
        walker.masqueraded,
        walker.weight,
        walker.path,
    )


def _hook(
    tables: Mapping[str, Chains],
    table: str,
    hook: str,
    walkers: list[_Walker],
    local: frozenset[str],
) -> Iterator[_Walker]:
    """Trace through one table at one hook. Only new connections traverse the nat table."""
    assert hook in BUILT_IN[table]
    for walker in walkers:
        if table == NAT and walker.packet.state != "NEW":
            yield walker
            continue
        for after, _finished in _chain(table, tables[table], hook, walker, local):
            yield after


def _chain(
    table: str, chains: Chains, name: str, walker: _Walker, local: frozenset[str]
) -> Iterator[tuple[_Walker, bool]]:
    """Yield every path through a chain, with whether the hook is finished with the packet."""
    waiting = [walker]
    for text in chains[name]:
        rule = parse(text)
        passing: list[_Walker] = []
        for candidate in waiting:
            odds = _odds(rule, candidate, local)
            if odds < 1.0:
                passing.append(replace(candidate, weight=candidate.weight * (1 - odds)))
            if odds > 0.0:
                path_entry = f"{table}/{name}: {text}"
                taken = replace(
                    candidate, weight=candidate.weight * odds, path=(*candidate.path, path_entry)
                )
                for after, hook_done, exits_chain in _perform(table, chains, rule, taken, local):
                    if exits_chain:
                        yield after, hook_done
                    else:
                        passing.append(after)
        waiting = passing
    for candidate in waiting:
        yield candidate, False


def _perform(
    table: str, chains: Chains, rule: IptablesRule, walker: _Walker, local: frozenset[str]
) -> Iterator[tuple[_Walker, bool, bool]]:
    """Apply a rule's action, and yield (walker, hook_done, exits_chain)."""
    match rule.verb:
        case RuleAction.JUMP:
            for after, hook_done in _chain(table, chains, rule.to, walker, local):
                yield after, hook_done, hook_done
        case RuleAction.RETURN:
            yield walker, False, True
        case RuleAction.CLAMP_MSS:
            yield walker, False, False
        case RuleAction.MARK | RuleAction.UNMARK:
            yield replace(walker, marked=rule.verb is RuleAction.MARK), False, False
        case _:
            assert rule.verb in TERMINAL
            yield _apply_terminal_action(rule, walker), True, True


def _apply_terminal_action(rule: IptablesRule, walker: _Walker) -> _Walker:
    """Apply a terminal action: DNAT, MASQUERADE, REJECT, DROP or ACCEPT."""
    match rule.verb:
        case RuleAction.DNAT:
            if not rule.protocol:  # Only a rule with a protocol can name a port.
                return replace(walker, packet=replace(walker.packet, destination=rule.to))
            address, _, port = rule.to.rpartition(":")
            packet = replace(walker.packet, destination=address.strip("[]"), port=int(port))
            return replace(walker, packet=packet)
        case RuleAction.MASQUERADE:
            return replace(walker, masqueraded=True)
        case RuleAction.REJECT:
            return replace(walker, blocked_as=PacketAction.REJECTED)
        case RuleAction.DROP:
            return replace(walker, blocked_as=PacketAction.DROPPED)
        case _:
            return walker


def _odds(rule: IptablesRule, walker: _Walker, local: frozenset[str]) -> float:
    """Return the probability that a rule matches: 0, 1, or that of its random match."""
    packet = walker.packet
    matches = (
        _inside(packet.source, rule.source)
        and _inside(packet.destination, rule.destination)
        and (not rule.over_link or walker.over_link)
        and (not rule.protocol or rule.protocol == packet.protocol)
        and (not rule.port or rule.port == packet.port)
        and (not rule.from_here or packet.source in local)
        and (not rule.local or packet.destination in local)
        and (not rule.states or packet.state in rule.states)
        and (rule.marked is None or rule.marked == walker.marked)
        and not rule.within_s  # The trace assumes a client without session affinity.
    )
    return (probability(rule.one_in) if rule.one_in > 1 else 1.0) if matches else 0.0


@lru_cache(maxsize=4096)
def _inside(address: str, network: str) -> bool:
    if not network:
        return True
    negated = network.startswith("!")
    inside = ipaddress.ip_address(address) in ipaddress.ip_network(network.removeprefix("!"))
    return inside != negated
