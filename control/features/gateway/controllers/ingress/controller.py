"""Keeps the routing items and statuses of Ingresses, and the Service that they share.

The event handlers maintain the index of claims. Each reconcile records which claims and objects it
read, so an update requeues only the Ingresses that depend on it, and an update of an unrelated
Service or Secret costs one lookup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.features.gateway.ingress.classes import (
    INGRESS_CLASSES,
    INGRESSES,
    ServedClasses,
    class_name,
)
from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.networking.v1.networking_pb2 import Ingress, IngressLoadBalancerStatus
from holdfast.api.objects import events, template_namespaces
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers.reconcile import (
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.gateway.controllers.ingress import authentication, frontends
from holdfast.control.features.gateway.controllers.ingress.index import Dependency, IngressIndex
from holdfast.control.features.gateway.controllers.ingress.inputs import IngressInputs
from holdfast.control.features.gateway.controllers.ingress.translation import translate
from holdfast.control.features.gateway.ingress_claims import stored_classes
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

EVENTS_MAX = 20
"""The most problems of one Ingress that get an Event."""
SOURCE = events.EventSource("ingress-controller")
_FRONTENDS = ReconcileKey(*frontends.SERVICE_KEY[1:], resource="services")
ERROR_PREFIX = "holdfast.dev/"


class IngressController:
    """Serves the Ingresses of the gateway's classes. A key names an Ingress, or their Service."""

    name = "ingress-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            INGRESS_CLASSES: self._on_class,
            INGRESSES: self._on_ingress,
            "services": self._on_service,
            "secrets": self._on_dependency,
            **dict.fromkeys(authentication.RESOURCES, self._on_network_change),
        }
        self._manager = identity.for_controller(self.name).name
        self._index = IngressIndex()
        self._classes: ServedClasses | None = None
        self._reported: dict[ReconcileKey, set[tuple[int, str]]] = {}
        """The messages that have an Event, each with the `created` of its Ingress."""
        self._service_error = ""
        """Why the Service could not be created, while it is missing."""

    def _on_class(self, view: ClusterView, _update: CacheUpdate) -> list[ReconcileKey]:
        previous, self._classes = self._classes, stored_classes(view)
        if previous is None or previous == self._classes:
            return []
        return [
            key
            for entry in view.list(INGRESSES)
            if previous.serves(entry.message) != self._classes.serves(entry.message)
            for key in self._index_ingress(view, ReconcileKey(*entry.key[1:]))
        ]

    def _on_ingress(self, view: ClusterView, update: CacheUpdate) -> list[ReconcileKey]:
        old, new = update.old, update.new
        entry = new or old
        assert entry is not None
        key = ReconcileKey(*entry.key[1:])
        if old and new and old.created == new.created and _has_same_content(old, new):
            return [key]
        return [*self._index_ingress(view, key), *self._index.readers(entry.key)]

    def _index_ingress(self, view: ClusterView, key: ReconcileKey) -> list[ReconcileKey]:
        """Index an Ingress as it is now, and return the keys that this affects."""
        if self._classes is None:
            self._classes = stored_classes(view)
        was_needed = bool(self._index)
        entry = view.get(INGRESSES, key.namespace, key.name)
        is_template = template_namespaces.is_template(view, INGRESSES, key.namespace, key.name)
        if entry is not None and not is_template and self._classes.serves(entry.message):
            options = parse_options(entry.message)
            claimant = claims.Claimant(entry.created, key.namespace, key.name, options.shared_with)
            affected = self._index.put(claimant, claims.claims_of(entry.message, options))
            keys = [*affected, key]  # the others adapt before it is served, and after it has gone
        else:
            keys = [key, *self._index.remove(key)]
        return keys if bool(self._index) == was_needed else [_FRONTENDS, *keys]

    def _on_dependency(self, _view: ClusterView, update: CacheUpdate) -> Collection[ReconcileKey]:
        return self._index.readers(update.entry.key)

    def _on_network_change(self, _view: ClusterView, update: CacheUpdate) -> list[ReconcileKey]:
        inputs = authentication.changed_inputs(update) if self._index else ()
        return [key for changed in inputs for key in self._index.readers(changed)]

    def _on_service(self, view: ClusterView, update: CacheUpdate) -> Collection[ReconcileKey]:
        entry = update.entry
        readers = self._index.readers(entry.key)
        if entry.key != frontends.SERVICE_KEY:
            return readers
        self._service_error = ""
        before, after = (
            (frontends.addresses_of(service), frontends.obstacles(service))
            for service in (update.old, update.new)
        )
        if before == after:
            return [_FRONTENDS, *readers]
        return [_FRONTENDS, *(ReconcileKey(*entry.key[1:]) for entry in view.list(INGRESSES))]

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Return the items, the status and the Events of an Ingress, or keep the Service."""
        if key == _FRONTENDS:
            return self._reconcile_service(view)
        entry = view.get(INGRESSES, key.namespace, key.name)
        if entry is None or key not in self._index:
            return self._release(key, entry)
        dependencies: set[Dependency] = set()

        def lookup(claim: claims.IngressClaim) -> Iterator[claims.Claimant]:
            dependencies.add(claim)
            return self._index.claimants(claim)

        inputs = IngressInputs(view, lookup)
        items, problems = translate(inputs, entry)
        self._index.depend(key, dependencies | inputs.objects_read)
        actions, service = [], view.get(*frontends.SERVICE_KEY)
        # Another controller may also consider an Ingress without an IngressClass its own.
        is_ours = self._classes is not None and class_name(entry.message) in self._classes.names
        if is_ours or status_managers(entry.message) <= {self._manager}:
            addresses = frontends.addresses_of(service)
            actions = _write_status(entry, load_balancer_status(addresses, problems))
        reasons: dict[str, str] = {item.message: item.reason for item in problems[:EVENTS_MAX]}
        reasons |= frontends.obstacles(service) | self._rejection()
        new_events = self._new_events(key, entry, reasons)
        # A problem that has ended gets another Event if it comes back.
        if reported := {(entry.created, message) for message in reasons}:
            self._reported[key] = reported
        else:
            self._reported.pop(key, None)
        return Decision(actions, events=new_events, routing=items)

    def _reconcile_service(self, view: ClusterView) -> Decision:
        """Keep the Service. When its creation is retried, tell the Ingresses why it failed."""
        decision = frontends.reconcile_frontends(view, is_needed=bool(self._index))
        if not self._index or view.get(*frontends.SERVICE_KEY) is not None:
            self._service_error = ""
            return decision
        new_events = []
        if self._service_error:
            new_events = [
                event
                for key in self._index
                if (entry := view.get(INGRESSES, key.namespace, key.name))
                for event in self._new_events(key, entry, self._rejection())
            ]
        actions = [replace(item, on_failure=self._service_rejected) for item in decision.actions]
        return replace(decision, actions=actions, events=new_events)

    def _service_rejected(self, error: str) -> None:
        self._service_error = self._service_error or error

    def _rejection(self) -> dict[str, str]:
        """Return the Event's reason by its message, if the Service could not be created."""
        message = f"The Service {frontends.NAME} was rejected: {self._service_error}"
        return {message: frontends.NO_ADDRESS} if self._service_error else {}

    def _release(self, key: ReconcileKey, entry: CacheEntry | None) -> Decision:
        """Forget an Ingress that is gone or is another controller's, and clear our own status."""
        self._index.depend(key, frozenset())
        self._reported.pop(key, None)
        if entry is None or self._manager not in status_managers(entry.message):
            return Decision(routing=())
        return Decision(_write_status(entry, networking.IngressLoadBalancerStatus()), routing=())

    def _new_events(
        self, key: ReconcileKey, entry: CacheEntry, reasons: Mapping[str, str]
    ) -> list[RecordedEvent]:
        """Return an Event for each of the messages that has none yet. `reasons` is by message."""
        if not reasons:
            return []
        reported = self._reported.get(key, set())
        self._reported[key] = reported | {(entry.created, message) for message in reasons}
        return [
            event_about(SOURCE, entry, reason, message, warning=True)
            for message, reason in reasons.items()
            if (entry.created, message) not in reported
        ]


def _has_same_content(old: CacheEntry, new: CacheEntry) -> bool:
    before, after = old.message, new.message
    return bool(
        before.spec == after.spec and before.metadata.annotations == after.metadata.annotations
    )


def _write_status(
    entry: CacheEntry[networking.Ingress], desired: networking.IngressLoadBalancerStatus
) -> list[WriteAction]:
    if entry.message.status.loadBalancer == desired:
        return []
    updated = networking.Ingress(status=networking.IngressStatus(loadBalancer=desired))
    return [WriteAction(Intent.update_of(entry, updated, "status"))]


REGISTRATION = ControllerRegistration(create=lambda _: IngressController(), runs_in_plan=False)


def load_balancer_status(
    addresses: Sequence[tuple[str, str]], problems: Sequence[IngressProblem]
) -> IngressLoadBalancerStatus:
    """Return the status. While there is no address, errors are in an entry without one."""
    errors = {}
    for reason, *_ in reversed(problems):
        if reason is IngressReason.INVALID_CERTIFICATE:
            errors[frontends.HTTPS_PORT] = ERROR_PREFIX + reason
        elif reason is not IngressReason.UNSUPPORTED_ANNOTATION:
            errors = dict.fromkeys(frontends.PORTS, ERROR_PREFIX + reason)
    status = IngressLoadBalancerStatus()
    if errors and not addresses:
        addresses = [("", "")]  # An entry without an address carries the errors.
    for ip, hostname in addresses:
        item = status.ingress.add(ip=ip or None, hostname=hostname or None)
        for port in frontends.PORTS:
            item.ports.add(port=port, protocol="TCP", error=errors.get(port))
    return status


def status_managers(ingress: Ingress) -> set[str]:
    """Return the field managers that wrote the entries of the status.

    The addresses cannot show whose they are: with host ports, another controller has the same ones.
    """
    if not ingress.status.loadBalancer.ingress:
        return set()
    return {
        entry.manager
        for entry in ingress.metadata.managedFields
        if entry.subresource == "status"
        and (not entry.fieldsV1.Raw or b'"f:ingress"' in entry.fieldsV1.Raw)  # untracked or owned
    }
