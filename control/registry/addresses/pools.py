"""Chooses free addresses from a range, and builds the writes that allocate and release them.

An address is a ClusterIP, a node port or a pod CIDR. Each allocation is a key in the store. Between
choosing an address and committing it, the address is reserved in memory for that draft (prepared
write).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

from holdfast.control.registry.drafts import RequestContext
from holdfast.control.store.commands import ABSENT, ANY, Key, StoreWrite

RANDOM_TRIES = 16
"""The number of random picks before the pool is scanned in sequence."""


@dataclass(frozen=True, slots=True)
class AllocationPool:
    """A range of addresses, numbered from 0 to `size` - 1."""

    resource: str
    """The internal resource whose keys record the allocations."""
    size: int
    name: Callable[[int], str]
    """Returns the text of the address with a given number."""
    preferred_from: int = 0
    """The lowest number that automatic allocation prefers.

    Numbers below it are kept for static assignment, and are chosen only when all others are taken.
    """
    ordered: bool = False
    """Whether to allocate in sequence instead of at random."""
    sharers: int = 1
    """The number of ordered pools that record their allocations in `resource`, including this one.

    Each allocates equally many addresses. For example, a dual-stack cluster has two pools of pod
    CIDRs, and every node gets one CIDR from each.
    """

    def key(self, address: str) -> Key:
        """Return the key that exists while the address is allocated."""
        return Key(self.resource, "", address)

    def owner(self, context: RequestContext, address: str) -> str:
        """Return the address's owner, such as "services default/web", or "" if it is free."""
        entry = context.view.get(self.resource, "", address)
        return "" if entry is None else entry.data.decode()

    def other_owner(self, context: RequestContext, address: str, owner: str) -> str:
        """Return the address's owner if that is not `owner`, and otherwise "".

        Ignoring `owner` makes a second create of the same object fail with AlreadyExists, and not
        with an address conflict.
        """
        taken_by = self.owner(context, address)
        return "" if taken_by == owner else taken_by

    def take(self, context: RequestContext, address: str, owner: str) -> StoreWrite:
        """Reserve an address in memory, and return the write that allocates it.

        The store rejects that write if the address has been allocated meanwhile.
        """
        key = self.key(address)
        context.reserved.add(key)
        context.draft_reserved.append(key)
        return StoreWrite(key, owner.encode(), ABSENT)

    def free(self, context: RequestContext, address: str) -> list[StoreWrite]:
        """Return the write that releases an address, or no write if it is not allocated."""
        if not self.owner(context, address):
            return []
        return [StoreWrite(self.key(address), None, ANY)]

    def choose(self, context: RequestContext, spared: str = "") -> str | None:
        """Return a free address that no other draft has reserved, or None if the pool is full.

        An address that has a row in the internal resource `spared` is chosen last.
        """
        fallback = None
        for number in self._candidates(context):
            address = self.name(number)
            is_taken = context.view.get(self.resource, "", address) is not None
            if not is_taken and self.key(address) not in context.reserved:
                if not (spared and context.view.get(spared, "", address)):
                    return address
                fallback = fallback or address
        return fallback

    def _candidates(self, context: RequestContext) -> Iterator[int]:
        if self.ordered:
            # Start at the count of allocations, which is the first free number if none was
            # released.
            start = min(context.view.count(self.resource) // self.sharers, self.size)
            yield from range(start, self.size)
            yield from range(start)
            return
        preferred = self.size - self.preferred_from
        for _ in range(RANDOM_TRIES):
            yield self.preferred_from + context.ids.below(preferred)
        start = context.ids.below(preferred)
        for step in range(preferred):
            yield self.preferred_from + (start + step) % preferred
        yield from range(self.preferred_from)
