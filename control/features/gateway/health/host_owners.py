"""Chooses the Gateway at which a URL's host probably points, without resolving its name.

Each Gateway has its own address, so several teams can accept the same host. It is taken to belong
to the namespaces whose objects name it most exactly, even if those objects are not served. Among
those, the caller's namespace wins. Only objects that the caller may read count.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.kinds.indexes import INGRESS_HOST
from holdfast.control.features.gateway.controllers.gateway_api import hostnames
from holdfast.control.features.gateway.controllers.gateway_api.objects import ROUTES, spec_of
from holdfast.control.features.gateway.health.requests import hostname_rank, item_owner
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from collections.abc import Sequence

    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.health.requests import FrontendResult, ParsedUrl
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.store.commands import Key


@dataclass(frozen=True, slots=True)
class HostOwners:
    """The objects to which a URL's host belongs."""

    context: DiagnosisContext
    keys: frozenset[Key] = frozenset()
    """Empty if no object names the host, or if the URL's address chooses the Gateway."""
    namespace: str = ""
    """The caller's namespace, or "" if it is unknown or does not matter."""

    def accepts(self, result: FrontendResult) -> bool:
        """Return whether the host may point at a frontend."""
        if not self.keys:
            return True
        if result.frontend.frontend.ingress and any(k.resource == INGRESSES for k in self.keys):
            return True  # All Ingresses have the same address.
        namespaces = {key.namespace for key in self.keys}
        return any(item_owner(item).namespace in namespaces for _, item in result.routes)

    def precedence(self, result: FrontendResult, item: RoutingItem) -> tuple[int, ...]:
        """Return a sort key that puts the likeliest answer first. The older object breaks a tie."""
        owner = item_owner(item)
        entry = self.context.get(*owner)
        return (
            not self.accepts(result),
            min((rank for rank, route in result.routes if route is item), default=0),
            owner.namespace != self.namespace,
            entry.created if entry else 0,
        )

    def is_guess(self, result: FrontendResult, item: RoutingItem) -> bool:
        """Return whether an answer is from another namespace's route that takes any host."""
        is_foreign = self.namespace not in ("", item_owner(item).namespace)
        return is_foreign and not self.keys and not result.frontend.frontend.ingress


async def find_owners(
    context: DiagnosisContext, url: ParsedUrl, results: Sequence[FrontendResult], namespace: str
) -> HostOwners:
    """Return the owners of a URL's host. `results` are those of all frontends."""
    if url.has_address:
        return HostOwners(context)
    ranked = [(rank, entry.key) for rank, entry in await naming_objects(context, url.host)]
    ranked += [  # A route can also get its hostname from its listener.
        (rank, item_owner(item))
        for result in results
        for rank, item in result.routes
        if rank < len(url.host) and context.may_read(*item_owner(item))
    ]
    scored = [((rank, key.namespace != namespace), key) for rank, key in ranked]
    best = min((score for score, _ in scored), default=None)
    return HostOwners(context, frozenset(key for score, key in scored if score == best), namespace)


async def naming_objects(context: DiagnosisContext, host: str) -> list[tuple[int, CacheEntry]]:
    """Return the readable Ingresses and routes that name a host, each after its hostname's rank."""
    slices = Slices()
    named = [
        (hostname_rank(name, host), entry)
        for name in filter(None, (host, claims.covering_wildcard(host)))
        for entry in context.by_index(INGRESSES, INGRESS_HOST, name)
    ]
    for resource in ROUTES:
        for entry in context.list(resource):
            await slices.pause()
            names = spec_of(entry).get("hostnames", ())
            if ranks := [hostname_rank(n, host) for n in names if hostnames.covers(n, host)]:
                named.append((min(ranks), entry))
    return named
