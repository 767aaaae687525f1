"""Reconciles the EndpointSlices of a Service.

It touches only slices that are labelled as managed by this controller. A Service without a selector
has none of those, because its endpoints are managed elsewhere, and neither has an ExternalName
Service. While a service of an application is being replaced, its slices have the mark of
`api.objects.connection_holds`, which thus reaches a proxy together with the endpoints.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from itertools import product
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.kinds.indexes import NODE
from holdfast.api.objects import (
    connection_holds,
    dns_service,
    events,
    intorstring,
    owners,
    service_proxy,
    topology,
)
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers import replacements
from holdfast.control.controllers.endpointslice import hints, slices
from holdfast.control.controllers.endpointslice.members import ServiceMember, ServiceMembers
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.network import ip_families
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

SERVICES = "services"
RESOURCE = "endpointslices.discovery.k8s.io"
SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
MANAGER = "endpointslice-controller.k8s.io"
NAME_PREFIX_MAX = 57
NO_PODS = slices.SliceGroup(ip_families.IPV4, ())
"""The group of the empty placeholder slice, which shows that a family has no endpoints."""
SOURCE = events.EventSource("endpoint-slice-controller")

_DesiredEndpoints = dict[slices.SliceGroup, dict[str, slices.SliceEndpoint]]


class EndpointSliceController:
    """Maintains EndpointSlices. A key names a Service."""

    name = "endpointslice-controller"
    interval_s = 0.02
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        self._members = ServiceMembers()
        # The revision and the decoded contents of each slice, by UID.
        self._decoded_slices: dict[str, tuple[int, slices.ExistingSlice]] = {}
        self._zones: dict[str, str] = {}  # The zone of each node that has one.
        self._capacities = hints.ZoneCapacities()
        # The Services with the topology mode Auto whose hints reflect the current capacities.
        self._allocated: dict[ReconcileKey, None] = {}
        # For each Service with that mode, the last reported reason for having no hints, or "".
        self._obstacles: dict[ReconcileKey, str] = {}
        # The Service of each slice that has the mark of a hold, by namespace and the slice's name.
        self._held: dict[str, dict[str, ReconcileKey]] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            SERVICES: self._service_changed,
            "pods": self._pod_changed,
            "nodes": self._node_changed,
            RESOURCE: self._slice_changed,
            replacements.DEPLOYMENTS: self._held_nearby,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Create, update and delete the slices of one Service."""
        entry = view.get(SERVICES, key.namespace, key.name)
        entries = view.by_index(RESOURCE, "service", f"{key.namespace}/{key.name}")
        managed = {
            slice_entry.key.name: slice_entry for slice_entry in entries if _is_ours(slice_entry)
        }
        if entry is None:
            deletions = [WriteAction(Intent.deletion_of(old)) for old in managed.values()]
            return Decision(deletions[:WRITES_MAX])
        service: core.Service = entry.message
        if service.metadata.HasField("deletionTimestamp"):
            return NOTHING
        wanted: _DesiredEndpoints = {}
        recorded: list[RecordedEvent] = []
        if service.spec.type != "ExternalName" and service.spec.selector:
            wanted = desired_endpoints(
                service, self._members.of((key.namespace, key.name)).values()
            )
            self._add_topology(service, wanted)
            if topology.has_auto_mode(service):
                recorded = self._allocate_zones(key, service, wanted)
            for family in ip_families_of(service):
                if not any(group.family == family for group in wanted):
                    wanted[NO_PODS._replace(family=family)] = {}
        existing = [self._decode_slice(slice_entry) for slice_entry in managed.values()]
        planned, held_ms = slices.plan(wanted, existing), 0
        if connection_holds.applies_to(service) and not _ready_pods(wanted.values()):
            lost = _ready_pods(each.endpoints for each in existing)
            if not existing:  # A release may create a Service just as it stops the old pod.
                lost = {row.pod for rows in wanted.values() for row in rows.values() if row.serving}
            marked_ms = connection_holds.since_ms(each.message for each in managed.values())
            held_ms = _held_since_ms(view, service, lost, marked_ms, now)
        actions = [
            _update(service, managed[name], rows, held_ms) for name, rows in planned.updated.items()
        ]
        if accepts_new_objects(view, key.namespace):
            actions += [_creation(service, group, rows, held_ms) for group, rows in planned.created]
        actions += [WriteAction(Intent.deletion_of(managed[name])) for name in planned.deleted]
        relabelled = [
            _update(service, slice_entry, None, held_ms)
            for name, slice_entry in managed.items()
            if name not in planned.updated
            and name not in planned.deleted
            and _has_stale_metadata(slice_entry.message, service, held_ms)
        ]
        actions += relabelled
        ends_at = _end_of_hold(held_ms) if held_ms else None
        return Decision(
            actions[:WRITES_MAX], now if len(actions) > WRITES_MAX else ends_at, recorded
        )

    def _add_topology(self, service: core.Service, desired: _DesiredEndpoints) -> None:
        """Set each endpoint's zone, and the hints for `spec.trafficDistribution`."""
        distribution = "" if topology.has_auto_mode(service) else service.spec.trafficDistribution
        if not self._zones and not distribution:
            return
        for endpoints in desired.values():
            for pod, endpoint in endpoints.items():
                zoned = endpoint._replace(zone=self._zones.get(endpoint.node, ""))
                endpoints[pod] = (
                    hints.for_distribution(zoned, distribution) if distribution else zoned
                )

    def _allocate_zones(
        self, key: ReconcileKey, service: core.Service, desired: _DesiredEndpoints
    ) -> list[RecordedEvent]:
        """Set the hints for the topology mode Auto, and return an Event if their state changed."""
        zones = {
            pod: endpoint.zone
            for endpoints in desired.values()
            for pod, endpoint in endpoints.items()
            if endpoint.ready
        }
        hinted, obstacle = hints.allocate(zones, self._capacities.millicores)
        for endpoints in desired.values():
            for pod in endpoints.keys() & hinted.keys():
                endpoints[pod] = endpoints[pod]._replace(for_zone=hinted[pod])
        self._allocated[key] = None
        if self._obstacles.get(key) == obstacle:
            return []
        self._obstacles[key] = obstacle
        return [_hints_event(service, obstacle)]

    def _node_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the Services whose hints or zones depend on what changed in a node."""
        name, node = update.entry.key.name, update.new.message if update.new else None
        keys: dict[ReconcileKey, None] = {}
        if self._capacities.update(name, node):
            keys, self._allocated = self._allocated, {}
        zone = "" if node is None else topology.zone_of(node)
        if zone != self._zones.pop(name, ""):
            for pod in view.by_index("pods", NODE, name):
                for service in self._members.services_of(pod):
                    keys[ReconcileKey(*service)] = None
        if zone:
            self._zones[name] = zone
        return keys

    def _service_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        self._members.service_changed(view, update)
        key = ReconcileKey(update.entry.key.namespace, update.entry.key.name)
        if update.new is None or not topology.has_auto_mode(update.new.message):
            self._allocated.pop(key, None)
            self._obstacles.pop(key, None)
        return (key,)

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        keys = [ReconcileKey(*service) for service in self._members.pod_changed(update)]
        return [*keys, *self._held_nearby(view, update)] if self._held else keys

    def _held_nearby(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the Services of an object's namespace whose holds it might end."""
        return [*self._held.get(update.entry.key.namespace, {}).values()]

    def _slice_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.new is None and update.old is not None:
            self._decoded_slices.pop(update.old.message.metadata.uid, None)
        keys: dict[ReconcileKey, None] = {}
        _, namespace, name = update.entry.key
        multimaps.discard(self._held, namespace, name)
        for entry in (update.old, update.new):
            if entry is not None and _is_ours(entry):
                metadata = entry.message.metadata
                key = ReconcileKey(namespace, metadata.labels.get(SERVICE_NAME, ""))
                keys[key] = None
                if entry is update.new and connection_holds.HELD_SINCE in metadata.annotations:
                    self._held.setdefault(namespace, {})[name] = key
        return keys

    def _decode_slice(self, entry: CacheEntry) -> slices.ExistingSlice:
        """Return a slice's contents, decoding each revision only once."""
        uid = entry.message.metadata.uid
        cached = self._decoded_slices.get(uid)
        if cached is None or cached[0] != entry.revision:
            cached = (entry.revision, decode_slice(entry.key.name, entry.message))
            self._decoded_slices[uid] = cached
        return cached[1]


def ip_families_of(service: core.Service) -> list[str]:
    """Return the IP families in which a Service has endpoints, the primary first."""
    return list(service.spec.ipFamilies) or [ip_families.family_of(service.spec.clusterIP)]


def desired_endpoints(
    service: core.Service, members: Iterable[ServiceMember]
) -> dict[slices.SliceGroup, dict[str, slices.SliceEndpoint]]:
    """Return a Service's desired endpoints, by slice group and pod name.

    Pods on unreachable nodes keep their traffic while no other pod is ready, because they may still
    work.
    """
    members = list(members)
    if not any(member.serving and not member.terminating for member in members):
        members = [member._replace(serving=member.serving or member.silent) for member in members]
    has_named_ports = any(intorstring.is_text(port.targetPort) for port in service.spec.ports)
    has_hostnames = service.metadata.annotations.get(dns_service.HOSTNAMES_ANNOTATION) == "true"
    shared_ports = None if has_named_ports else _ports(service, ())
    by_group: dict[slices.SliceGroup, dict[str, slices.SliceEndpoint]] = {}
    for family, member in product(ip_families_of(service), members):
        if family not in member.addresses:
            continue
        ports = shared_ports if shared_ports is not None else _ports(service, member.ports)
        group = slices.SliceGroup(family, ports)
        by_group.setdefault(group, {})[member.name] = slices.SliceEndpoint(
            member.addresses[family],
            service.spec.publishNotReadyAddresses or (member.serving and not member.terminating),
            member.serving,
            member.terminating,
            member.node,
            member.name,
            member.uid,
            member.hostname if has_hostnames or member.subdomain == service.metadata.name else "",
        )
    return by_group


def _ready_pods(groups: Iterable[Mapping[str, slices.SliceEndpoint]]) -> set[str]:
    """Return the pods that serve and stay, whatever `publishNotReadyAddresses` says."""
    rows = (row for endpoints in groups for row in endpoints.values())
    return {row.pod for row in rows if row.serving and not row.terminating}


def _held_since_ms(
    view: ClusterView, service: core.Service, lost: Collection[str], marked_ms: int, now: float
) -> int:
    """Return the mark for the slices of a Service without a ready pod, or 0 for none.

    A hold begins only when the last ready pods are `lost`. So a service that starts, or that was
    broken before, has none, and one that has ended does not return.
    """
    since_ms = int(now * 1000) if lost else marked_ms
    is_due = bool(since_ms) and now < _end_of_hold(since_ms)
    return since_ms if is_due and replacements.is_being_replaced(view, service, lost) else 0


def _end_of_hold(since_ms: int) -> float:
    return since_ms / 1000 + connection_holds.LIMIT_S


def _hints_event(service: core.Service, obstacle: str) -> RecordedEvent:
    if obstacle:
        message = f"Traffic goes to all zones, because {obstacle}"
        info = events.EventInfo(events.EventSeverity.WARNING, "TopologyAwareHintsDisabled", message)
    else:
        message = "Each zone has its own share of the endpoints"
        info = events.EventInfo(events.EventSeverity.NORMAL, "TopologyAwareHintsEnabled", message)
    return RecordedEvent(
        events.object_reference(kinds.by_resource(SERVICES), service), info, SOURCE
    )


def _ports(
    service: core.Service, named_ports: Iterable[tuple[str, str, int]]
) -> tuple[slices.SlicePort, ...]:
    """Resolve the Service's target ports for one pod, omitting named ports that the pod lacks."""
    numbers = {(name, protocol): number for name, protocol, number in named_ports}
    ports = []
    for port in service.spec.ports:
        protocol = port.protocol or "TCP"
        target = port.targetPort
        number: int | None = target.intVal or port.port
        if intorstring.is_text(target):
            number = numbers.get((target.strVal, protocol))
        if number is not None:
            ports.append(slices.SlicePort(port.name, protocol, number, port.appProtocol))
    return tuple(ports)


def decode_slice(name: str, message: discovery.EndpointSlice) -> slices.ExistingSlice:
    """Decode an EndpointSlice for comparison with the desired endpoints."""
    ports = tuple(
        slices.SlicePort(port.name, port.protocol, port.port, port.appProtocol)
        for port in message.ports
    )
    rows = {
        endpoint.targetRef.name: slices.SliceEndpoint(
            endpoint.addresses[0] if endpoint.addresses else "",
            endpoint.conditions.ready,
            endpoint.conditions.serving,
            endpoint.conditions.terminating,
            endpoint.nodeName,
            endpoint.targetRef.name,
            endpoint.targetRef.uid,
            endpoint.hostname,
            endpoint.zone,
            endpoint.hints.forZones[0].name if endpoint.hints.forZones else "",
            endpoint.hints.forNodes[0].name if endpoint.hints.forNodes else "",
        )
        for endpoint in message.endpoints
    }
    return slices.ExistingSlice(name, slices.SliceGroup(message.addressType, ports), rows)


def _write(message: discovery.EndpointSlice, rows: Iterable[slices.SliceEndpoint]) -> None:
    """Replace the endpoints in an EndpointSlice message."""
    del message.endpoints[:]
    for row in rows:
        added = message.endpoints.add()
        added.addresses.append(row.address)
        added.conditions.ready = row.ready
        added.conditions.serving = row.serving
        added.conditions.terminating = row.terminating
        if row.node:
            added.nodeName = row.node
        if row.hostname:
            added.hostname = row.hostname
        if row.zone:
            added.zone = row.zone
        if row.for_zone:
            added.hints.forZones.add(name=row.for_zone)
        if row.for_node:
            added.hints.forNodes.add(name=row.for_node)
        added.targetRef.kind = "Pod"
        added.targetRef.namespace = message.metadata.namespace
        added.targetRef.name = row.pod
        added.targetRef.uid = row.uid


def _creation(
    service: core.Service,
    group: slices.SliceGroup,
    rows: Iterable[slices.SliceEndpoint],
    held_ms: int,
) -> WriteAction:
    new_slice = discovery.EndpointSlice(addressType=group.family)
    new_slice.metadata.generateName = service.metadata.name[:NAME_PREFIX_MAX] + "-"
    new_slice.metadata.namespace = service.metadata.namespace
    _write_metadata(new_slice, service, held_ms)
    kind = kinds.by_resource(SERVICES)
    new_slice.metadata.ownerReferences.append(owners.controller_reference(kind, service))
    for port in group.ports:
        slice_port = new_slice.ports.add(name=port.name, protocol=port.protocol, port=port.number)
        if port.application:
            slice_port.appProtocol = port.application
    _write(new_slice, rows)
    return WriteAction(
        Intent(IntentVerb.CREATE, RESOURCE, new_slice.metadata.namespace, "", new_slice)
    )


def _update(
    service: core.Service,
    entry: CacheEntry,
    rows: Iterable[slices.SliceEndpoint] | None,
    held_ms: int,
) -> WriteAction:
    """Replace a slice's endpoints, unless `rows` is None, and update its labels and mark."""
    changed: discovery.EndpointSlice = entry.copy_message()
    _write_metadata(changed, service, held_ms)
    if rows is not None:
        _write(changed, rows)
    return WriteAction(Intent.update_of(entry, changed))


def _write_metadata(message: discovery.EndpointSlice, service: core.Service, held_ms: int) -> None:
    metadata = message.metadata
    metadata.labels.clear()
    metadata.labels.update(_labels(service))
    metadata.annotations.pop(connection_holds.HELD_SINCE, None)
    if held_ms:
        metadata.annotations[connection_holds.HELD_SINCE] = str(held_ms)


def _has_stale_metadata(
    message: discovery.EndpointSlice, service: core.Service, held_ms: int
) -> bool:
    has_labels = dict(message.metadata.labels) == _labels(service)
    return not has_labels or connection_holds.since_ms([message]) != held_ms


def _labels(service: core.Service) -> dict[str, str]:
    """Return a slice's labels: those of the Service, and those that identify its owner."""
    labels = {k: v for k, v in service.metadata.labels.items() if k != service_proxy.HEADLESS_LABEL}
    if service.spec.clusterIP == "None":
        labels[service_proxy.HEADLESS_LABEL] = ""
    return {**labels, SERVICE_NAME: service.metadata.name, MANAGED_BY: MANAGER}


def _is_ours(entry: CacheEntry) -> bool:
    return bool(entry.message.metadata.labels.get(MANAGED_BY) == MANAGER)


REGISTRATION = ControllerRegistration(
    create=lambda _: EndpointSliceController(), runs_in_plan=False, order=20
)
