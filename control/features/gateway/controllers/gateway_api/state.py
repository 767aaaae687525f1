"""The Gateway API controller's indexes, and the event handlers that maintain them.

Nothing here outlives a leader term, and all of it follows from the cluster's objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import (
    BACKEND_TLS_POLICIES,
    GATEWAY_CLASSES,
    REFERENCE_GRANTS,
    SERVICE_LABEL,
    SETTINGS_NAMESPACE,
)
from holdfast.api.kinds.indexes import SERVICE
from holdfast.control.controllers.endpointslice.controller import SERVICE_NAME
from holdfast.control.features.gateway.controllers.gateway_api.backend_tls import BackendTlsIndex
from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
    DependencyIndex,
    RecordingView,
    Source,
)
from holdfast.control.features.gateway.controllers.gateway_api.grants import GrantIndex
from holdfast.control.features.gateway.controllers.gateway_api.merging import (
    ListenerCertificates,
    MergedGateway,
    merge,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    KIND_NAMES,
    ROUTES,
    object_key,
    parent_keys,
    spec_of,
)
from holdfast.control.features.gateway.controllers.gateway_api.parents import (
    ParentIndex,
    RouteParent,
)
from holdfast.control.features.gateway.controllers.gateway_api.route_index import RouteIndex
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey


_MERGED = "merged"
"""The `resource` of the key of a MergedGateway, which both has sources and is one."""


class AttachedRoutes:
    """The counts by parent and listener, and the routes that must be counted again.

    A parent's counts are exact when it has no outdated routes.
    """

    def __init__(self) -> None:
        self._parents: dict[ReconcileKey, Sequence[ReconcileKey]] = {}
        self._listeners: dict[ReconcileKey, Sequence[tuple[ReconcileKey, str]]] = {}
        self._counts: dict[ReconcileKey, Counter[str]] = {}
        self._outdated: dict[ReconcileKey, dict[ReconcileKey, None]] = {}

    def set_parents(self, route: ReconcileKey, parents: Iterable[ReconcileKey]) -> None:
        """Store the parents that a route names. Those that still count it are kept too."""
        self._remove_outdated(route)
        counting = (parent for parent, _ in self._listeners.get(route, ()))
        self._parents[route] = tuple(dict.fromkeys((*parents, *counting)))

    def outdate(self, route: ReconcileKey) -> Sequence[ReconcileKey]:
        """Mark a route as outdated, and return the parents whose counts may change."""
        parents = self._parents.get(route, ())
        for parent in parents:
            self._outdated.setdefault(parent, {})[route] = None
        return parents

    def outdated(self, parent: ReconcileKey, limit: int) -> list[ReconcileKey]:
        """Return at most `limit` of the parent's outdated routes."""
        return list(islice(self._outdated.get(parent, ()), limit))

    def count(self, route: ReconcileKey, listeners: Sequence[tuple[ReconcileKey, str]]) -> None:
        """Replace the listeners to which a route is attached, given as parent and name."""
        self._remove_outdated(route)
        for parent, name in listeners:
            self._counts.setdefault(parent, Counter())[name] += 1
        for parent, name in self._listeners.pop(route, ()):
            counts = self._counts[parent]
            counts[name] -= 1
            if not counts[name]:
                del counts[name]
            if not counts:
                del self._counts[parent]
        if listeners:
            self._listeners[route] = listeners

    def remove(self, route: ReconcileKey) -> None:
        """Forget a route that was deleted."""
        self.count(route, ())
        self._parents.pop(route, None)

    def counts(self, parent: ReconcileKey) -> Mapping[str, int]:
        """Return the number of attached routes by listener name."""
        return self._counts.get(parent, {})

    def _remove_outdated(self, route: ReconcileKey) -> None:
        for parent in self._parents.get(route, ()):
            multimaps.discard(self._outdated, parent, route)


class GatewayApiState:
    """The indexes. Each handler returns the keys whose results an update outdates."""

    def __init__(self) -> None:
        self.dependencies = DependencyIndex()
        self.grants = GrantIndex()
        self.backend_tls = BackendTlsIndex()
        self.parents = ParentIndex()
        self.routes = RouteIndex()
        self.attached = AttachedRoutes()
        self._merged: dict[ReconcileKey, MergedGateway] = {}
        self._certificates: dict[ReconcileKey, ListenerCertificates] = {}

    def merged(self, view: RecordingView, parent: RouteParent) -> MergedGateway | None:
        """Return the state of the parent's Gateway, or None if that is not ours to serve."""
        gateway = self.parents.served_gateway(view, parent)
        if gateway is None:
            return None
        key = gateway.key._replace(resource=_MERGED)
        view.sources.add(key)
        if key not in self._merged:
            own_view = RecordingView(view.unrecorded)
            secrets = self._certificates.setdefault(gateway.key, ListenerCertificates(self.grants))
            self._merged[key] = merge(own_view, self.parents, secrets, gateway)
            self.dependencies.record(key, own_view.sources)
        return self._merged[key]

    def on_custom_object(self, _view: ClusterView, update: CacheUpdate) -> Sequence[ReconcileKey]:
        """Handle an update of any custom resource."""
        old, new = update.old, update.new
        entry = new or old
        if entry is None or entry.key.resource not in KIND_NAMES:
            return ()
        key = object_key(entry)
        if key.resource == REFERENCE_GRANTS:
            return self._outdate_all(self.grants.update(update))
        if old is not None and new is not None and _spec_version(old) == _spec_version(new):
            return (key,)  # Someone else may have changed its status.
        self.dependencies.forget(key)
        return (key, *self._on_new_spec(key, update))

    def _on_new_spec(self, key: ReconcileKey, update: CacheUpdate) -> list[ReconcileKey]:
        new = update.new
        if key.resource == BACKEND_TLS_POLICIES:
            return self._outdate_all(self.backend_tls.update(update))
        if key.resource in ROUTES:
            spec = spec_of(new) if new else {}
            self.attached.set_parents(key, parent_keys(spec, key.namespace))
            readers = self._outdate_all(self.routes.update(update, spec))
            return [*self.attached.outdate(key), *readers]
        if new is None:
            self._certificates.pop(key, None)
        if key.resource == GATEWAY_CLASSES:
            self.parents.update_class(key.name, new)
            return self._outdate(update.entry.key)
        sources, gateways = self.parents.update(key, new)
        keys = self._outdate_all(sources)
        for gateway in gateways:
            keys += self._outdate_merged(gateway._replace(resource=_MERGED))
        return keys

    def on_object(self, _view: ClusterView, update: CacheUpdate) -> Sequence[ReconcileKey]:
        """Handle an update of a resource whose every change matters to its readers."""
        entry = update.entry
        return self._outdate(entry.key) + self._outdate((entry.key.resource,))

    def on_service(self, view: ClusterView, update: CacheUpdate) -> Sequence[ReconcileKey]:
        """Handle an update of a Service. Of a backend, only the spec matters."""
        old, new = update.old, update.new
        if old is not None and new is not None:
            is_read = self.dependencies.is_read
            if not is_read(new.key) and not is_read((new.key.resource,)):
                return ()
            is_ours = any(SERVICE_LABEL in entry.message.metadata.labels for entry in (old, new))
            if not is_ours and old.message.spec == new.message.spec:
                return ()
        return self.on_object(view, update)

    def on_namespace(self, view: ClusterView, update: CacheUpdate) -> Sequence[ReconcileKey]:
        """Handle an update of a Namespace, of which only the labels and the settings matter."""
        old, new = update.old, update.new
        if (
            old is not None
            and new is not None
            and new.key.name != SETTINGS_NAMESPACE
            and old.message.metadata.labels == new.message.metadata.labels
        ):
            return ()
        return self.on_object(view, update)

    def on_endpoint_slice(self, _view: ClusterView, update: CacheUpdate) -> Sequence[ReconcileKey]:
        """Handle an update of an EndpointSlice of a Gateway's Service or a UDPRoute's backend."""
        keys: list[ReconcileKey] = []
        for entry in (update.old, update.new):
            if entry is not None:
                keys += self._outdate((entry.key.resource, "owner", entry.owner))
                service = f"{entry.key.namespace}/{entry.labels.get(SERVICE_NAME)}"
                keys += self._outdate((entry.key.resource, SERVICE, service))
        return keys

    def _outdate_all(self, sources: Iterable[Source]) -> list[ReconcileKey]:
        return [reader for source in sources for reader in self._outdate(source)]

    def _outdate(self, source: Source) -> list[ReconcileKey]:
        if not self.dependencies.is_read(source):
            return []
        keys: list[ReconcileKey] = []
        parents: dict[ReconcileKey, None] = {}
        for reader in self.dependencies.outdate(source):
            if reader.resource == _MERGED:
                keys += self._outdate_merged(reader)
            else:
                keys.append(reader)
                parents.update(dict.fromkeys(self.attached.outdate(reader)))
        return [*keys, *parents]

    def _outdate_merged(self, key: ReconcileKey) -> list[ReconcileKey]:
        self._merged.pop(key, None)
        self.dependencies.forget(key)
        return self._outdate(key)


def _spec_version(entry: CacheEntry) -> tuple[str, int]:
    return entry.message.metadata.uid, entry.message.metadata.generation
