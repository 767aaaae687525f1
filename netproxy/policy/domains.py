"""Track the addresses that DNS answers have allowed for egress rules that list DNS names.

Each name or wildcard in such a rule has an nftables set per IP family, called a domain set.

The kernel expires the elements by itself. This record of their expiry saves a transaction for most
answers, bounds the sets, and refills them when the tables are replaced. Times are in seconds on a
monotonic clock.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING

from holdfast.api.values import times
from holdfast.netproxy.policy.rules import PolicySet, domain_set, family_of
from holdfast.netproxy.policy.ruleset import element_commands
from holdfast.netproxy.policy.state import canonical_addresses

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

TTL_MIN_S = 60
"""Shorter TTLs are raised to this, because clients keep answers longer: Java for 30 s."""
TTL_MAX_S = 24 * 3600
SLACK_S = 60
"""Added to each timeout, so that repeated answers renew an element at most this often."""
ADDRESSES_MAX = 4096
"""The most addresses in one domain set. Beyond it, the least recently renewed one is dropped."""

_LISTED_ELEMENT = re.compile(r"([0-9a-f.:]+) timeout \w+ expires (\w+)")


def matching_domains(name: str, domains: Collection[str]) -> list[str]:
    """Return those of the names and wildcards that match a DNS name."""
    labels = name.lower().removesuffix(".").split(".")
    wildcards = (".".join(("*", *labels[start:])) for start in range(1, len(labels)))
    return [domain for domain in (".".join(labels), *wildcards) if domain in domains]


class AdmittedAddresses:
    """The elements of all domain sets, with the times at which they expire."""

    def __init__(self) -> None:
        self._expiries: dict[PolicySet, dict[str, float]] = {}

    def admit(
        self,
        table: str,
        domain: str,
        addresses: Iterable[str],
        ttl_s: int,
        now: float,
        *,
        renew: bool = False,
    ) -> list[str]:
        """Record an answer, and return the commands that make the kernel accept its addresses.

        Addresses that are already recorded for long enough need no command, unless `renew` is set.
        """
        needed_s = min(max(ttl_s, TTL_MIN_S), TTL_MAX_S)
        commands = []
        for address in canonical_addresses(addresses):
            address_set = domain_set(domain, family_of(address))
            expiries = self._expiries.setdefault(address_set, {})
            if not renew and expiries.get(address, now) >= now + needed_s:
                continue
            expiries.pop(address, None)
            expiries[address] = now + needed_s + SLACK_S
            stale = [address]  # Before Linux 6.12, adding an element again keeps its old timeout.
            if len(expiries) > ADDRESSES_MAX:
                stale.append(next(iter(expiries)))
                del expiries[stale[-1]]
            # Deleting a missing element is an error, so each is added first.
            for verb in ("add", "delete"):
                commands += element_commands(verb, table, address_set, stale)
            element = _element(address, needed_s + SLACK_S)
            commands += element_commands("add", table, address_set, [element])
        return commands

    def adopt(self, container: PolicySet, listing: str, now: float) -> None:
        """Record the elements that an earlier process added to the domain set `container`.

        `listing` is the output of `nft list set`.
        """
        expiries = self._expiries.setdefault(container, {})
        for text, duration in _LISTED_ELEMENT.findall(listing):
            left_s = times.duration_value_ns(duration) / 1e9
            for address in canonical_addresses([text]):
                if len(expiries) < ADDRESSES_MAX:
                    expiries.setdefault(address, now + left_s)

    def elements(self, container: PolicySet, now: float) -> list[str]:
        """Return the elements of a set that have not expired, with their remaining timeouts."""
        expiries = self._expiries.get(container, {})
        return [_element(address, end - now) for address, end in expiries.items() if end > now]

    def retain(self, domains: Collection[str]) -> None:
        """Forget the addresses of all other names and wildcards."""
        for address_set in [key for key in self._expiries if key.domain not in domains]:
            del self._expiries[address_set]


def _element(address: str, timeout_s: float) -> str:
    return f"{address} timeout {math.ceil(timeout_s)}s"
