"""Tracks the quota usage of one namespace, incrementally with each write.

An object is charged for its stored state, plus any increase that a write in flight could bring. An
admitted write therefore always fits, whether or not the others succeed.

A charge is the amounts that one quota counts for one object, and a bill is an object's charges for
all quotas of the namespace.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects.quotas import names, scopes
from holdfast.api.values import quantity
from holdfast.control.admission import quota_usage

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

Charge = Mapping[str, int]
"""Amounts by quota resource name, such as "requests.cpu"."""
NOTHING: Charge = {}


class QuotaBill(NamedTuple):
    """What each quota of a namespace charges for one object."""

    charges: tuple[Charge | None, ...]
    """One charge for each quota, or None if the quota's scopes do not cover the object."""
    until: float = math.inf
    """The time until which `charges` apply, in Unix seconds.

    It is finite for usage that ends by itself, as when a terminating pod's grace period runs out.
    """
    after: tuple[Charge | None, ...] = ()
    """The charges that apply once `until` has passed."""


_Pending = tuple[tuple[Charge | None, ...], tuple[Charge | None, ...]]
"""For each quota, what the writes in flight may add, and what they may remove."""


class InFlightWrite(NamedTuple):
    """A write that has passed quota admission, and whose commit has not finished."""

    key: Key
    data: bytes
    """The bytes to be stored, or b"" if the object is being removed."""
    bill: QuotaBill


class QuotaViolation(NamedTuple):
    """The reason why a write exceeds a quota."""

    why: str
    transient: bool
    """Whether the write may fit once the other writes in flight have finished."""


class QuotaAccount:
    """The limits and usage of one ResourceQuota, each by resource name.

    `limits` holds the hard limits, and `used` the usage of stored objects. `pending_added` and
    `pending_removed` hold what writes in flight may add to the usage and remove from it. `terms`
    holds the quota's scope requirements, which select the objects that it counts.
    """

    __slots__ = ("entry", "limits", "name", "pending_added", "pending_removed", "terms", "used")

    def __init__(self, entry: CacheEntry) -> None:
        spec: core.ResourceQuotaSpec = entry.message.spec
        self.entry = entry
        self.name: str = entry.key.name
        self.terms = scopes.requirements_of(spec)
        self.limits = {
            name: quota_usage.hard_limit(name, item.string) for name, item in spec.hard.items()
        }
        self.used = dict.fromkeys(self.limits, 0)
        self.pending_added = dict(self.used)
        self.pending_removed = dict(self.used)

    def charge(self, amounts: Charge) -> Charge:
        """Return the amounts that this quota limits, without those that are zero."""
        hard = self.limits
        return {name: count for name, count in amounts.items() if count and name in hard}

    def check(self, charge: Charge, before: Charge) -> QuotaViolation | None:
        """Return the violation if an object's charge cannot rise from `before` to `charge`."""
        current, pending, limits = self.used, self.pending_added, self.limits
        exceeded = [
            name
            for name, count in charge.items()
            if current[name] + pending[name] + count - before.get(name, 0) > limits[name]
            and count > before.get(name, 0)
        ]
        if not exceeded:
            return None
        exceeded.sort()
        increase = {name: charge[name] - before.get(name, 0) for name in exceeded}
        used = {name: current[name] + pending[name] for name in exceeded}
        hard = self.entry.message.spec.hard
        columns = (
            [(name, quota_usage.format_amount(name, increase[name])) for name in exceeded],
            [(name, quota_usage.format_amount(name, used[name])) for name in exceeded],
            [(name, quantity.canonical(hard.get(name).string)) for name in exceeded],
        )
        requested, used_text, limited = (",".join(map("=".join, column)) for column in columns)
        message = (
            f"exceeded quota: {self.name}, requested: {requested}, used: {used_text}, "
            f"limited: {limited}"
        )
        lowest_usage = {name: current[name] - self.pending_removed[name] for name in exceeded}
        return QuotaViolation(
            message, all(lowest_usage[name] + increase[name] <= limits[name] for name in exceeded)
        )

    def status(self) -> core.ResourceQuotaStatus:
        """Return the quota's status for the current usage."""
        message = self.entry.message
        status: core.ResourceQuotaStatus = type(message.status)()
        for name, hard in message.spec.hard.items():
            status.hard.get_or_create(name).CopyFrom(hard)
            status.used.get_or_create(name).string = quota_usage.format_amount(
                name, self.used[name]
            )
        return status


class NamespaceUsage:
    """The quotas of one namespace, and the charges of its objects.

    `resources` are the resources whose objects the quotas count. `counted` says whether every
    existing object has been passed to `put`.
    """

    def __init__(self, quotas: Sequence[CacheEntry]) -> None:
        self.accounts = [QuotaAccount(entry) for entry in quotas]
        hard = {name for account in self.accounts for name in account.limits}
        self.resources = frozenset(map(names.resource_of, hard)).difference(quota_usage.EVENTS)
        self.counted = False
        self._bills: dict[Key, QuotaBill] = {}
        self._writes_in_flight: dict[Key, list[InFlightWrite]] = {}
        # For each object, what it contributes to `pending_added` and `pending_removed`.
        self._pending: dict[Key, _Pending] = {}
        # A heap of each bill's `until` and key. An item that no longer matches its bill is stale.
        self._expirations: list[tuple[float, Key]] = []

    def __contains__(self, key: Key) -> bool:
        return key in self._bills

    def bill(self, resource: str, message: Any) -> QuotaBill:
        """Compute the charges for an object."""
        try:
            used = quota_usage.usage_of(resource, message)
        except ValueError:  # a bad quantity in the status, where an agent can write anything
            message = type(message)(metadata=message.metadata, spec=message.spec)
            used = quota_usage.usage_of(resource, message)
        covered = [
            scopes.matches_scopes(account.terms, resource, message) for account in self.accounts
        ]
        pairs = list(zip(self.accounts, covered, strict=True))
        charges = tuple(
            account.charge(used.amounts) if is_covered else None for account, is_covered in pairs
        )
        if used.until == math.inf:
            return QuotaBill(charges)
        after = tuple(
            account.charge(used.after) if is_covered else None for account, is_covered in pairs
        )
        return QuotaBill(charges, used.until, after)

    def missing_values(self, bill: QuotaBill, pod: core.Pod) -> str:
        """Return the error if a pod omits a request or limit that a quota requires, or ""."""
        for account, charge in zip(self.accounts, bill.charges, strict=True):
            if charge is not None and (
                missing := quota_usage.missing_resources(pod, account.limits)
            ):
                return f"failed quota: {account.name}: must specify {missing}"
        return ""

    def check(self, key: Key, bill: QuotaBill, *, new: bool) -> QuotaViolation | None:
        """Return the first quota violation of a write, or None.

        `new` means that the object does not exist, or will have been removed before the write.
        """
        is_being_removed = new and any(
            not write.data for write in self._writes_in_flight.get(key, ())
        )
        stored = None if is_being_removed else self._bills.get(key)
        for index, account in enumerate(self.accounts):
            charge = bill.charges[index]
            if charge:
                before = stored.charges[index] if stored is not None else None
                violation = account.check(charge, before or NOTHING)
                if violation is not None:
                    return violation
        return None

    def start(self, flight: InFlightWrite) -> None:
        """Record that `flight`, an admitted write, is in flight."""
        self._writes_in_flight.setdefault(flight.key, []).append(flight)
        self._update_pending(flight.key)

    def end(self, flight: InFlightWrite) -> None:
        """Record that a write has finished, successfully or not."""
        if self._remove_in_flight(flight):
            self._update_pending(flight.key)

    def put(self, key: Key, data: bytes, message: Any) -> bool:
        """Record a stored object, or its removal if `message` is None.

        Returns whether the object's charges changed.
        """
        flights = self._writes_in_flight.get(key, ())
        write = next((flight for flight in flights if flight.data == data), None)
        if write is not None:
            self._remove_in_flight(write)
        if message is None:
            bill = None
        else:
            bill = write.bill if write is not None else self.bill(key.resource, message)
        return self._set_bill(key, bill)

    def expire(self, now: float) -> bool:
        """Apply the `after` charges of every expired bill, and return whether any changed."""
        changed = False
        while self._expirations and self._expirations[0][0] < now:
            until, key = heapq.heappop(self._expirations)
            bill = self._bills.get(key)
            if bill is not None and bill.until == until:
                changed = self._set_bill(key, QuotaBill(bill.after)) or changed
        return changed

    def deadline(self) -> float:
        """Return the next time at which `expire` may have work, or infinity."""
        return self._expirations[0][0] if self._expirations else math.inf

    def _set_bill(self, key: Key, bill: QuotaBill | None) -> bool:
        before = self._bills.pop(key, None)
        if bill is not None:
            self._bills[key] = bill
            if bill.until != math.inf:
                heapq.heappush(self._expirations, (bill.until, key))
        if before != bill:
            for index, account in enumerate(self.accounts):
                if before is not None and (charge := before.charges[index]):
                    _add(account.used, charge, -1)
                if bill is not None and (charge := bill.charges[index]):
                    _add(account.used, charge, 1)
        self._update_pending(key)
        return before != bill

    def _remove_in_flight(self, write: InFlightWrite) -> bool:
        writes = self._writes_in_flight.get(write.key, [])
        for index, candidate in enumerate(writes):
            if candidate is write:
                del writes[index]
                if not writes:
                    del self._writes_in_flight[write.key]
                return True
        return False

    def _update_pending(self, key: Key) -> None:
        """Recompute what the writes in flight for one object may add and remove."""
        before = self._pending.pop(key, None)
        if before is not None:
            self._add_pending(before, -1)
        flights = self._writes_in_flight.get(key)
        if flights:
            pending = self._pending[key] = _pending_change(self._bills.get(key), flights)
            self._add_pending(pending, 1)

    def _add_pending(self, pending: _Pending, sign: int) -> None:
        for account, added, removed in zip(self.accounts, *pending, strict=True):
            if added:
                _add(account.pending_added, added, sign)
            if removed:
                _add(account.pending_removed, removed, sign)


def _pending_change(stored: QuotaBill | None, flights: Sequence[InFlightWrite]) -> _Pending:
    """Return, for each quota, the most that one object's writes in flight may add and remove."""
    first = flights[0]
    no_charges = (None,) * len(first.bill.charges)
    if len(flights) == 1 and stored is None:
        return first.bill.charges, no_charges
    if len(flights) == 1 and not first.data and stored is not None:
        return no_charges, stored.charges
    added, removed = [], []
    for index, stored_charge in enumerate(stored.charges if stored is not None else no_charges):
        new_charges = [write.bill.charges[index] or NOTHING for write in flights]
        names = {name for charge in (*new_charges, stored_charge or NOTHING) for name in charge}
        counts = [
            (n, [charge.get(n, 0) - (stored_charge or NOTHING).get(n, 0) for charge in new_charges])
            for n in names
        ]
        added.append({name: max(deltas) for name, deltas in counts if max(deltas) > 0})
        removed.append({name: -min(deltas) for name, deltas in counts if min(deltas) < 0})
    return tuple(added), tuple(removed)


def _add(sums: dict[str, int], charge: Charge, sign: int) -> None:
    for name, count in charge.items():
        sums[name] += count * sign
