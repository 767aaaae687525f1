"""Derives the backends of the routing table from Services and their EndpointSlices.

The resolver tracks only the Services to which the table refers. `observe` is called inside a
commit, so it only marks backends as stale. `take_stale` returns them later.

A backend holds its requests if an autoscaler can start its pods from zero, or if it leads to a
service of an application that stops first or is being replaced.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import kinds
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.routing.keys import backend_key
from holdfast.api.features.networkpolicy.connectivity import GatewayAccess
from holdfast.api.kinds.indexes import SERVICE
from holdfast.api.objects import connection_holds, events, network_policy, owners
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, ServiceBackend
from holdfast.control.controllers import history
from holdfast.control.controllers.endpointslice.controller import (
    MANAGED_BY,
    MANAGER,
    SERVICE_NAME,
    ip_families_of,
)
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.hpa import request_rate, targets
from holdfast.control.controllers.hpa.targets import selects
from holdfast.control.controllers.replacements import DEPLOYMENTS
from holdfast.control.features.gateway import canaries, destinations, replacements
from holdfast.control.features.gateway.controllers.inventory import SOURCE
from holdfast.control.features.gateway.destinations import ClusterAddresses, pod_addresses
from holdfast.control.features.gateway.gateway_access import GatewayAccessChecker, changes_gateways
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
    from ipaddress import IPv4Network, IPv6Network

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView

AUTOSCALERS = "horizontalpodautoscalers.autoscaling"
WORKLOADS = (
    "deployments.apps",
    "statefulsets.apps",
    "replicasets.apps",
    "replicationcontrollers",
    kinds.CUSTOM,
)
"""The resources that an autoscaler can scale."""
_ADDRESS_RESOURCES = ("nodes", "namespaces", destinations.SERVICE_CIDRS)
RESOURCES = (
    "services",
    SLICES,
    "pods",
    AUTOSCALERS,
    *WORKLOADS,
    history.RESOURCE,
    network_policy.RESOURCE,
    *_ADDRESS_RESOURCES,
)
"""The resources whose updates `observe` needs."""


class ZeroScaledWorkloads:
    """The pod labels of one namespace's workloads that a held request can wake."""

    def __init__(self, view: ClusterView, namespace: str) -> None:
        self._view = view
        self._namespace = namespace
        self._target_names: dict[str, str] = {}  # by autoscaler
        self._autoscalers_by_target: dict[str, set[str]] = {}
        self._labels: dict[str, dict[str, str]] = {}  # by autoscaler, if its target exists
        for entry in view.list(AUTOSCALERS, namespace):
            self.reload(entry.key.name)

    def autoscalers_of(self, workload: str) -> Iterable[str]:
        """Return the names of the autoscalers whose target has this name, of whatever kind."""
        return self._autoscalers_by_target.get(workload, ())

    def any_selected_by(self, selector: Mapping[str, str]) -> bool:
        """Return whether a Service's selector matches the pods of one of the workloads."""
        wanted = dict(selector)
        return any(targets.selects(wanted, labels) for labels in self._labels.values())

    def reload(self, autoscaler: str) -> list[dict[str, str]]:
        """Read an autoscaler and its target. If their labels changed, return the old and new."""
        if target_name := self._target_names.pop(autoscaler, ""):
            multimaps.discard(self._autoscalers_by_target, target_name, autoscaler)
        old, new = self._labels.pop(autoscaler, {}), self._read_labels(autoscaler)
        if new:
            self._labels[autoscaler] = new
        return [] if old == new else [old, new]

    def _read_labels(self, autoscaler: str) -> dict[str, str]:
        entry = self._view.get(AUTOSCALERS, self._namespace, autoscaler)
        if entry is None:
            return {}
        spec = entry.message.spec
        if spec.minReplicas or not spec.HasField("minReplicas"):
            return {}
        self._target_names[autoscaler] = spec.scaleTargetRef.name
        self._autoscalers_by_target.setdefault(spec.scaleTargetRef.name, set()).add(autoscaler)
        try:
            target = targets.find(self._view, self._namespace, spec.scaleTargetRef)
        except targets.TargetMissingError:
            return {}
        if not request_rate.can_wake(entry.message, target.replicas):
            return {}
        return targets.template_labels(target.entry)


class _UsableEndpoint(NamedTuple):
    """An endpoint that serves, at an address to which a gateway may connect."""

    address: str
    pod: str
    controller: str
    ready: bool
    """If false, it is terminating."""
    revision: str = ""


_Slices = list[tuple["EndpointSlice", list[_UsableEndpoint]]]


class _DecodedSlice(NamedTuple):
    """The endpoints of a slice, which hold until it changes or one of its pods changes address."""

    revision: int
    endpoints: list[_UsableEndpoint]
    pods: frozenset[str]
    """The names of the pods that it refers to, whether or not they exist."""


@dataclass(slots=True)
class _TrackedService:
    backend_keys: set[str] = field(default_factory=set)
    decoded: dict[str, _DecodedSlice] = field(default_factory=dict)
    """The slices with the EndpointSlice controller's label, by name. Anyone can set that label."""
    controllers: set[str] = field(default_factory=set)
    """The controllers of the pods in the slices, such as "ReplicaSet/web-5d9c"."""
    denied_ports: set[int] = field(default_factory=set)
    """The ports for which an Event has said that NetworkPolicies keep the gateway out."""


@dataclass(slots=True)
class _TrackedNamespace:
    workloads: ZeroScaledWorkloads
    stop_first: replacements.StopFirstWorkloads
    services: dict[str, _TrackedService] = field(default_factory=dict)
    hand_written: set[str] = field(default_factory=set)
    """The Services with other slices, which nothing corrects when an address changes hands."""
    pods_by_address: dict[str, set[str]] | None = None
    """Pod names, once a hand-written endpoint inside the cluster has failed to name its pod."""
    slices_by_pod: dict[str, list[tuple[str, str]]] = field(default_factory=dict)
    """The Service and name of each decoded slice that refers to a pod."""

    def remember_slice(self, service: str, name: str, decoded: _DecodedSlice) -> None:
        """Add or replace a decoded slice of a tracked Service."""
        self.forget_slice(service, name)
        self.services[service].decoded[name] = decoded
        for pod in decoded.pods:
            self.slices_by_pod.setdefault(pod, []).append((service, name))

    def forget_slice(self, service: str, name: str) -> None:
        """Undo `remember_slice`, if it was called."""
        decoded = self.services[service].decoded.pop(name, None)
        if decoded:
            for pod in decoded.pods:
                multimaps.discard(self.slices_by_pod, pod, (service, name))

    def services_of(self, controller: str) -> list[str]:
        """Return the names of the Services that have endpoints of a controller's pods."""
        return [name for name, item in self.services.items() if controller in item.controllers]

    def move_pod(self, name: str, old: set[str], new: set[str]) -> None:
        """Record that a pod's addresses have changed."""
        if self.pods_by_address is None:
            return
        for address in old - new:
            multimaps.discard(self.pods_by_address, address, name)
        for address in new:
            self.pods_by_address.setdefault(address, set()).add(name)


class BackendResolver:
    """Computes backends, and knows which of them a change in the cluster affects."""

    def __init__(
        self,
        view: ClusterView,
        ranges: Sequence[IPv4Network | IPv6Network],
        record: Callable[[RecordedEvent], None],
    ) -> None:
        """`ranges` are those of pods and Services. `record` receives the Events."""
        self._view = view
        self._ranges = ranges
        self._record = record
        self._namespaces: dict[str, _TrackedNamespace] = {}
        self._cluster_addresses: ClusterAddresses | None = None  # built when it is needed
        self._access = GatewayAccessChecker(view)
        self._stale_keys: set[str] = set()
        self._stale_autoscalers: set[tuple[str, str]] = set()

    @property
    def has_stale(self) -> bool:
        """Whether `take_stale` has anything to do."""
        return bool(self._stale_keys or self._stale_autoscalers)

    def services(self, namespace: str) -> Collection[str]:
        """Return the names of a namespace's tracked Services."""
        tracked = self._namespaces.get(namespace)
        return tracked.services if tracked else ()

    def track(self, reference: BackendReference) -> None:
        """Begin to observe the objects that a backend depends on."""
        if reference.namespace not in self._namespaces:
            workloads = ZeroScaledWorkloads(self._view, reference.namespace)
            stop_first = replacements.StopFirstWorkloads(self._view, reference.namespace)
            self._namespaces[reference.namespace] = _TrackedNamespace(workloads, stop_first)
        services = self._namespaces[reference.namespace].services
        service = services.setdefault(reference.service, _TrackedService())
        service.backend_keys.add(backend_key(reference))

    def untrack(self, reference: BackendReference) -> None:
        """Undo `track`."""
        namespace = self._namespaces[reference.namespace]
        keys = namespace.services[reference.service].backend_keys
        keys.remove(backend_key(reference))
        if not keys:
            for name in list(namespace.services[reference.service].decoded):
                namespace.forget_slice(reference.service, name)
            del namespace.services[reference.service]
            namespace.hand_written.discard(reference.service)
        if not namespace.services:
            del self._namespaces[reference.namespace]
            self._access.forget_namespace(reference.namespace)
        if not self._namespaces:
            self._access.reset()
            self._cluster_addresses = None

    def observe(self, resource: str, updates: Sequence[CacheUpdate]) -> None:
        """Mark what the updates of one of `RESOURCES` make stale."""
        if not self._namespaces:
            return
        for update in updates:
            entry = update.entry
            if resource in _ADDRESS_RESOURCES:
                if self._access.has_read_gateways and changes_gateways(resource, update):
                    for name in self._access.reset():
                        self._mark_stale(self._namespaces[name], *self.services(name))
                if self._cluster_addresses is not None and changes_addresses(entry, update):
                    self._cluster_addresses = None
                    for affected in self._namespaces.values():
                        self._mark_stale(affected, *affected.hand_written)
            elif namespace := self._namespaces.get(entry.key.namespace):
                self._observe_namespaced(namespace, entry, update)

    def take_stale(self) -> Iterator[str | None]:
        """Yield the keys of the backends that are stale now, and None to allow a pause."""
        keys, self._stale_keys = self._stale_keys, set()
        autoscalers, self._stale_autoscalers = self._stale_autoscalers, set()
        yield from keys
        for namespace_name, autoscaler in autoscalers:
            yield None
            namespace = self._namespaces.get(namespace_name)
            if namespace is None or not (label_sets := namespace.workloads.reload(autoscaler)):
                continue
            for name, tracked in list(namespace.services.items()):
                yield None
                entry = self._view.get("services", namespace_name, name)
                selector = dict(entry.message.spec.selector) if entry else {}
                if any(selects(selector, labels) for labels in label_sets):
                    yield from list(tracked.backend_keys)

    def resolve(self, reference: BackendReference) -> ServiceBackend:
        """Return a tracked backend as it is now.

        As in kube-proxy, terminating endpoints are used only if none is ready. A backend that holds
        requests never uses them, because a request can wait for a pod that is not about to stop.
        """
        backend = ServiceBackend(reference=reference)
        entry = self._view.get("services", reference.namespace, reference.service)
        if entry is None or entry.message.spec.type == "ExternalName":
            return backend
        service: core.Service = entry.message
        if (port := _tcp_port(service.spec.ports, "port", reference.port)) is None:
            return backend
        tracked = self._namespaces[reference.namespace]
        slices = self._slices(service)
        is_being_replaced = bool(connection_holds.since_ms(message for message, _ in slices))
        backend.holds_requests = is_being_replaced or any(
            workloads.any_selected_by(service.spec.selector)
            for workloads in (tracked.workloads, tracked.stop_first)
        )
        usable = self._endpoints(service, slices, port.name)
        chosen = [item for item in usable if item[0].ready]
        if not chosen and not backend.holds_requests:
            chosen = usable
        by_target = {(endpoint.address, number): endpoint for endpoint, number in chosen}
        for (address, number), endpoint in sorted(by_target.items()):
            # A node's rules cannot tell its own gateway from probes, so the table keeps it out.
            access = self._access.to_endpoint(reference.namespace, endpoint.pod, address, number)
            if access is GatewayAccess.FROM_BRIDGE:
                backend.bridge.SetInParent()
            is_denied = access is GatewayAccess.DENIED
            (backend.denied_endpoints if is_denied else backend.endpoints).add(
                address=address,
                port=number,
                pod=endpoint.pod,
                controller=endpoint.controller,
                revision=endpoint.revision,
                from_bridge=access is GatewayAccess.FROM_BRIDGE,
            )
        if backend.denied_endpoints:
            backend.holds_requests = False  # Another pod would be denied too.
        self._report_denial(service, backend)
        canaries.split(self._view, backend)
        return backend

    def _report_denial(self, service: core.Service, backend: ServiceBackend) -> None:
        reference = backend.reference
        reported = self._namespaces[reference.namespace].services[reference.service].denied_ports
        if not backend.denied_endpoints:
            reported.discard(reference.port)
        elif reference.port not in reported:
            reported.add(reference.port)
            endpoint = backend.denied_endpoints[0]
            message = (
                f'The gateway does not use the pod "{endpoint.pod}": its NetworkPolicies do not'
                f" admit the gateway on port {endpoint.port}"
            )
            self._record(_warning(service, "GatewayDenied", message))

    def _observe_pod(
        self, namespace: _TrackedNamespace, entry: CacheEntry, update: CacheUpdate
    ) -> None:
        name = entry.key.name
        slices = namespace.slices_by_pod.get(name, ())
        if self._access.observe_pod(entry, update):
            self._mark_stale(namespace, *namespace.hand_written, *(item[0] for item in slices))
        if slices or namespace.hand_written or namespace.pods_by_address is not None:
            old, new = (
                pod_addresses(pod.message) if pod else set() for pod in (update.old, update.new)
            )
            if old != new:
                namespace.move_pod(name, old, new)
                self._mark_stale(namespace, *namespace.hand_written)
                for service, slice_name in list(slices):
                    namespace.forget_slice(service, slice_name)
                    self._mark_stale(namespace, service)

    def _observe_namespaced(
        self, namespace: _TrackedNamespace, entry: CacheEntry, update: CacheUpdate
    ) -> None:
        resource, namespace_name, name = entry.key
        if resource == "pods":
            self._observe_pod(namespace, entry, update)
        elif resource == network_policy.RESOURCE:
            self._access.forget_namespace(namespace_name)
            self._mark_stale(namespace, *namespace.services)
        elif resource == "services":
            self._mark_stale(namespace, name)
        elif resource == SLICES:
            for version in filter(None, (update.old, update.new)):
                self._mark_stale(namespace, version.message.metadata.labels.get(SERVICE_NAME, ""))
        elif resource == AUTOSCALERS:
            self._stale_autoscalers.add((namespace_name, name))
        else:
            if resource == DEPLOYMENTS and namespace.stop_first.update(
                name, update.new.message if update.new else None
            ):
                self._mark_stale(namespace, *namespace.services)
            if controller := canaries.changed_controller(update):
                self._mark_stale(namespace, *namespace.services_of(controller))
            for autoscaler in namespace.workloads.autoscalers_of(name):
                self._stale_autoscalers.add((namespace_name, autoscaler))

    def _mark_stale(self, namespace: _TrackedNamespace, *services: str) -> None:
        for name in services:
            if tracked := namespace.services.get(name):
                self._stale_keys |= tracked.backend_keys

    def _endpoints(
        self, service: core.Service, slices: _Slices, port_name: str
    ) -> list[tuple[_UsableEndpoint, int]]:
        """Return the usable endpoints of a Service port, with their port numbers.

        A pod counts only in the first IP family in which it is listed, and so do all the endpoints
        that are not pods, taken together.
        """
        primary = ip_families_of(service)[0]
        slices = sorted(slices, key=lambda item: item[0].addressType != primary)
        family_by_pod: dict[str, str] = {}
        usable = []
        for message, endpoints in slices:
            port, family = _tcp_port(message.ports, "name", port_name), message.addressType
            if port is not None and 0 < (number := port.port) < 65536:
                usable += [
                    (endpoint, number)
                    for endpoint in endpoints
                    if family_by_pod.setdefault(endpoint.pod, family) == family
                ]
        return usable

    def _slices(self, service: core.Service) -> _Slices:
        """Return a Service's slices, each with its usable endpoints."""
        metadata = service.metadata
        namespace = self._namespaces[metadata.namespace]
        tracked = namespace.services[metadata.name]
        unused = set(tracked.decoded)
        namespace.hand_written.discard(metadata.name)
        slices = []
        for entry in self._view.by_index(SLICES, SERVICE, f"{metadata.namespace}/{metadata.name}"):
            if entry.message.metadata.labels.get(MANAGED_BY) == MANAGER:
                unused.discard(entry.key.name)
                decoded = tracked.decoded.get(entry.key.name)
                if decoded is None or decoded.revision != entry.revision:
                    decoded = _DecodedSlice(
                        entry.revision,
                        self._decode(service, entry, hand_written=False),
                        frozenset(item.targetRef.name for item in entry.message.endpoints),
                    )
                    namespace.remember_slice(metadata.name, entry.key.name, decoded)
                endpoints = decoded.endpoints
            else:
                namespace.hand_written.add(metadata.name)
                endpoints = self._decode(service, entry, hand_written=True)
            slices.append((entry.message, endpoints))
        for name in unused:
            namespace.forget_slice(metadata.name, name)
        tracked.controllers = {item.controller for _, usable in slices for item in usable}
        return slices

    def _decode(
        self, service: core.Service, entry: CacheEntry[EndpointSlice], *, hand_written: bool
    ) -> list[_UsableEndpoint]:
        """Return a slice's usable endpoints. Its labels prove nothing, so each one is checked."""
        namespace = entry.key.namespace
        usable, rejected = [], []
        for endpoint in entry.message.endpoints:
            conditions, text = endpoint.conditions, next(iter(endpoint.addresses), "")
            ready = conditions.ready or not conditions.HasField("ready")
            if not ready and not (conditions.serving and conditions.terminating):
                continue
            if (address := destinations.routable_address(text)) is None:
                rejected.append(text)
                continue
            text = str(address)
            pod = self._view.get("pods", namespace, endpoint.targetRef.name)
            if pod is None or text not in pod_addresses(pod.message):
                if hand_written and address not in self._addresses_of_cluster():
                    usable.append(_UsableEndpoint(text, "", "", ready))
                    continue
                pod = self._pod_at(namespace, text) if hand_written else None
            if pod is not None:
                owner = owners.controller_of(pod.message.metadata)
                controller = f"{owner.kind}/{owner.name}" if owner else ""
                revision = pod.message.metadata.labels.get(history.LABEL, "")
                usable.append(_UsableEndpoint(text, pod.key.name, controller, ready, revision))
            else:
                rejected.append(text)
        if rejected and hand_written:
            self._record(_rejection_event(service, entry.key.name, rejected[0]))
        return usable

    def _pod_at(self, namespace_name: str, address: str) -> CacheEntry[core.Pod] | None:
        namespace = self._namespaces[namespace_name]
        if namespace.pods_by_address is None:
            namespace.pods_by_address = {}
            for pod in self._view.list("pods", namespace_name):
                namespace.move_pod(pod.key.name, set(), pod_addresses(pod.message))
        names = namespace.pods_by_address.get(address)
        return self._view.get("pods", namespace_name, min(names)) if names else None

    def _addresses_of_cluster(self) -> ClusterAddresses:
        if self._cluster_addresses is None:
            self._cluster_addresses = ClusterAddresses(self._view, self._ranges)
        return self._cluster_addresses


def _tcp_port(ports: Sequence[Any], attribute: str, value: int | str) -> Any:
    """Return the TCP port of a Service or slice that has this number or name, or None."""
    matching = (port for port in ports if getattr(port, attribute) == value)
    return next((port for port in matching if port.protocol in ("", "TCP")), None)


def changes_addresses(entry: CacheEntry, update: CacheUpdate) -> bool:
    """Return whether an update of one of `_ADDRESS_RESOURCES` may change `ClusterAddresses`."""
    if entry.key.resource == "namespaces":
        return entry.key.name == gateway.SETTINGS_NAMESPACE
    if entry.key.resource == "nodes" and update.old and update.new:
        return bool(update.old.message.status.addresses != update.new.message.status.addresses)
    return True


def _rejection_event(service: core.Service, slice_name: str, address: str) -> RecordedEvent:
    message = (
        f'The gateway does not use the endpoint {address} of the EndpointSlice "{slice_name}":'
        " it forwards only to pods of this namespace and to machines outside the cluster"
    )
    return _warning(service, "EndpointRejected", message)


def _warning(service: core.Service, reason: str, message: str) -> RecordedEvent:
    return RecordedEvent(
        events.object_reference(kinds.by_resource("services"), service),
        events.EventInfo(events.EventSeverity.WARNING, reason, message),
        SOURCE,
    )
