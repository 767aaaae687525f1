"""Finds routes by what their specs name, without translating all of them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import UDP_ROUTES
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    Tree,
    backend_services,
    object_key,
    parent_keys,
    spec_of,
)
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
        RecordingView,
        Source,
    )


class BackendUser(NamedTuple):
    """The routes of one kind and namespace that lead from one parent to a Service."""

    routes: ReconcileKey
    """It has no name."""
    parent: ReconcileKey


class RouteIndex:
    """The UDPRoutes of each parent, and the other routes that lead to each Service."""

    def __init__(self) -> None:
        self._udp_routes: dict[Source, dict[ReconcileKey, CacheEntry]] = {}
        self._users: dict[Source, dict[BackendUser, set[str]]] = {}  # the routes' names

    def update(self, update: CacheUpdate, spec: Tree) -> list[Source]:
        """Apply a route's new spec, which is empty after a deletion. Return the changed sources."""
        key, old_spec = object_key(update.entry), spec_of(update.old) if update.old else {}
        if key.resource != UDP_ROUTES:
            return self._update_users(key.name, _uses(key, old_spec), _uses(key, spec))
        old, new = (
            [_parent_source(parent) for parent in parent_keys(tree, key.namespace)]
            for tree in (old_spec, spec)
        )
        for source in old:
            multimaps.discard(self._udp_routes, source, key)
        for source in new:
            self._udp_routes.setdefault(source, {})[key] = update.entry
        return old + new

    def udp_routes(self, view: RecordingView, parent: ReconcileKey) -> list[CacheEntry]:
        """Return the UDPRoutes that name a Gateway or ListenerSet. Their statuses may be old."""
        view.sources.add(source := _parent_source(parent))
        return list(self._udp_routes.get(source, {}).values())

    def users(self, view: RecordingView, namespace: str, service: str) -> list[BackendUser]:
        """Return the routes that name a Service as a backend or mirror, except for UDPRoutes."""
        view.sources.add(source := _service_source(namespace, service))
        return list(self._users.get(source, ()))

    def _update_users(
        self, name: str, old: set[tuple[Source, BackendUser]], new: set[tuple[Source, BackendUser]]
    ) -> list[Source]:
        for source, user in new - old:
            self._users.setdefault(source, {}).setdefault(user, set()).add(name)
        for source, user in old - new:
            multimaps.discard(self._users.get(source, {}), user, name)
            if not self._users.get(source):
                self._users.pop(source, None)
        return sorted({source for source, _ in old ^ new})


def _uses(route: ReconcileKey, spec: Tree) -> set[tuple[Source, BackendUser]]:
    routes = route._replace(name="")
    users = [BackendUser(routes, parent) for parent in parent_keys(spec, route.namespace)]
    return {
        (_service_source(namespace, name), user)
        for namespace, name, _ in backend_services(spec, route.namespace)
        for user in users
    }


def _parent_source(parent: ReconcileKey) -> Source:
    return (UDP_ROUTES, parent.resource, parent.namespace, parent.name)


def _service_source(namespace: str, name: str) -> Source:
    return ("services", namespace, name, "routes")
