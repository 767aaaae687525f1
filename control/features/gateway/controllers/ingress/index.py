"""The controller's index of claims, and of which Ingress depends on what.

A translation reads the claimants of a claim from the oldest, and usually stops at the first. The
index remembers how far any translation has read, and only a change up to that point affects the
readers. A new Ingress on a host therefore does not requeue the older ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import bisect
import math
from collections.abc import Collection, Iterator, Set
from typing import NamedTuple

from holdfast.api.features.gateway.ingress.claims import Claimant, IngressClaim
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.gateway.controllers.ingress.inputs import ObjectKey

Dependency = IngressClaim | ObjectKey


class _Indexed(NamedTuple):
    claimant: Claimant
    claims: Set[IngressClaim]


class IngressIndex:
    """The Ingresses that the gateway serves."""

    def __init__(self) -> None:
        self._ingresses: dict[ReconcileKey, _Indexed] = {}
        self._claimants: dict[IngressClaim, list[Claimant]] = {}
        self._readers: dict[Dependency, dict[ReconcileKey, None]] = {}
        self._dependencies: dict[ReconcileKey, Set[Dependency]] = {}
        self._read_up_to: dict[Dependency, float] = {}
        """The newest claimant that was read, by `created`, or infinity if all were."""

    def __len__(self) -> int:
        return len(self._ingresses)

    def __iter__(self) -> Iterator[ReconcileKey]:
        return iter(self._ingresses)

    def __contains__(self, key: ReconcileKey) -> bool:
        return key in self._ingresses

    def put(self, claimant: Claimant, claims: Set[IngressClaim]) -> list[ReconcileKey]:
        """Add or replace an Ingress, and return the Ingresses that this affects."""
        key = ReconcileKey(claimant.namespace, claimant.name)
        old = self._ingresses.get(key)
        if old is not None and old.claimant == claimant:
            affected = self._withdraw(claimant, old.claims - claims)
            added = claims - old.claims
        else:
            affected, added = self.remove(key), claims
        self._ingresses[key] = _Indexed(claimant, claims)
        for claim in sorted(added):
            bisect.insort(self._claimants.setdefault(claim, []), claimant)
            affected += self._affected(claim, claimant)
        return affected

    def remove(self, key: ReconcileKey) -> list[ReconcileKey]:
        """Remove an Ingress if it is there, and return the Ingresses that this affects."""
        old = self._ingresses.pop(key, None)
        return [] if old is None else self._withdraw(*old)

    def _withdraw(self, claimant: Claimant, claims: Set[IngressClaim]) -> list[ReconcileKey]:
        affected: list[ReconcileKey] = []
        for claim in sorted(claims):
            claimants = self._claimants[claim]
            del claimants[bisect.bisect_left(claimants, claimant)]
            if not claimants:
                del self._claimants[claim]
            affected += self._affected(claim, claimant)
        return affected

    def _affected(self, claim: IngressClaim, changed: Claimant) -> Collection[ReconcileKey]:
        if changed.created > self._read_up_to.get(claim, 0):
            return ()
        del self._read_up_to[claim]  # all readers are requeued, and will read again
        return self.readers(claim)

    def claimants(self, claim: IngressClaim) -> Iterator[Claimant]:
        """Yield the claimants from the oldest. The caller must `depend` on the claim."""
        for claimant in self._claimants.get(claim, ()):
            self._read_up_to[claim] = max(self._read_up_to.get(claim, 0), claimant.created)
            yield claimant
        self._read_up_to[claim] = math.inf

    def readers(self, dependency: Dependency) -> Collection[ReconcileKey]:
        """Return the Ingresses whose last translation read a claim or an object."""
        return self._readers.get(dependency, ())

    def depend(self, key: ReconcileKey, dependencies: Set[Dependency]) -> None:
        """Replace the record of what an Ingress's translation has read."""
        for dependency in self._dependencies.pop(key, frozenset()) - dependencies:
            readers = self._readers[dependency]
            del readers[key]
            if not readers:
                del self._readers[dependency]
                self._read_up_to.pop(dependency, None)
        for dependency in dependencies:
            self._readers.setdefault(dependency, {})[key] = None
        if dependencies:
            self._dependencies[key] = dependencies
