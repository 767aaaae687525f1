"""A Gateway's Service and routing items, and the statuses of Gateways and ListenerSets.

The Gateway's key owns the items of its ListenerSets too, so a hostname passes from one listener to
another in a single update.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import GROUP
from holdfast.api.meta.v1.meta_pb2 import OwnerReference
from holdfast.api.rpc.v1.gateways_pb2 import (
    ClientValidation,
    Frontend,
    HttpListener,
    RoutingItem,
    TlsHost,
)
from holdfast.api.values import names
from holdfast.control.controllers.custom_status import CustomCondition, condition_trees
from holdfast.control.features.gateway.controllers.exposure import Exposure, ExposureRequest
from holdfast.control.features.gateway.controllers.gateway_api.merging import (
    CONFLICTS,
    MergedGateway,
    MergedListener,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    outcome,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.parents import RouteParent

GATEWAY_NAME_LABEL = f"{GROUP}/gateway-name"
ADDRESSES_MAX = 16
"""The most addresses in a status, according to the CRD."""
_AFTER_ALL_ROUTES = "~"
"""A precedence that is greater than that of every TLSRoute."""


def service_name(gateway_name: str) -> str:
    """Return the name of a Gateway's Service."""
    name = f"{gateway_name}-holdfast"
    if names.label_1035(name):
        return f"gateway-{hashlib.sha256(gateway_name.encode()).hexdigest()[:16]}"
    return name


def frontend_key(gateway: ReconcileKey, port: int) -> str:
    """Return the key of the Frontend for a port of a Gateway."""
    return f"frontend/{gateway.namespace}/{gateway.name}/{port}"


def exposure_request(
    gateway: RouteParent, ports: Sequence[int], udp_ports: Sequence[int] = ()
) -> ExposureRequest:
    """Return the Service that a Gateway needs."""
    name, infrastructure = gateway.key.name, gateway.spec.get("infrastructure", {})
    labels = dict(infrastructure.get("labels", {}))
    if not names.label_value(name):
        labels[GATEWAY_NAME_LABEL] = name
    return ExposureRequest(
        namespace=gateway.key.namespace,
        name=service_name(name),
        kind="Gateway",
        ports=ports,
        udp_ports=udp_ports,
        owner=OwnerReference(
            apiVersion=f"{GROUP}/v1", kind="Gateway", name=name, uid=gateway.uid, controller=True
        ),
        address=next(iter(_static_addresses(gateway)), ""),
        labels=labels,
        annotations=infrastructure.get("annotations", {}),
    )


def gateway_items(merged: MergedGateway, exposure: Exposure) -> Iterator[RoutingItem]:
    """Yield the frontends and listeners of a Gateway and its ListenerSets."""
    for port, listeners in merged.ports.items():
        frontend = frontend_key(merged.gateway.key, port)
        protocol = next(iter(listeners.values())).spec.protocol
        is_tls = protocol in ("HTTPS", "TLS")
        if port in exposure.node_ports:
            value = Frontend(
                port=exposure.node_ports[port], public_port=port, tls=is_tls, tcp=protocol == "TCP"
            )
            yield RoutingItem(key=frontend, frontend=value)
        for hostname, listener in listeners.items():
            protocol = listener.spec.protocol
            if protocol in ("HTTP", "HTTPS"):
                http_listener = HttpListener(frontend=frontend, hostname=hostname)
                yield RoutingItem(key=listener.key, listener=http_listener)
            if is_tls:
                # Without certificates, this closes the connections that no TLSRoute takes.
                tls_host = TlsHost(
                    frontend=frontend,
                    hostname=hostname,
                    precedence=_AFTER_ALL_ROUTES,
                    certificates=listener.certificates if protocol == "HTTPS" else (),
                    client_validation=listener.client_validation,
                )
                yield RoutingItem(key=f"tls-{listener.key}", tls_host=tls_host)


@dataclass(frozen=True, slots=True, kw_only=True)
class ParentStatusBuilder:
    """Computes the status of a Gateway or of one of its ListenerSets."""

    entry: CacheEntry
    previous: Tree
    """The object's current status."""
    merged: MergedGateway
    exposure: Exposure
    attached_routes: Mapping[str, int]
    """By listener name."""
    now: float

    def gateway_status(self) -> Tree:
        """Return the status of the Gateway."""
        merged = self.merged
        listeners = merged.listeners[merged.gateway.key]
        conditions = [
            _accepted(merged.rejection, listeners),
            outcome("Programmed", self._gateway_error(listeners), "The Gateway is serving"),
            outcome("ResolvedRefs", self._references_error(listeners), "All references are valid"),
            *_insecure_validation(merged),
        ]
        return {
            "conditions": condition_trees(conditions, self.previous, self.entry, self.now),
            "addresses": [
                {"type": "Hostname" if names.ip(address) else "IPAddress", "value": address}
                for address in self.exposure.addresses[:ADDRESSES_MAX]
            ],
            "listeners": self._listener_statuses(listeners),
            "attachedListenerSets": sum(
                any(listener.is_valid for listener in members)
                for key, members in merged.listeners.items()
                if key != merged.gateway.key
            ),
        }

    def listener_set_status(self, view: ClusterView, listener_set: RouteParent) -> Tree:
        """Return the status of a ListenerSet."""
        gateway = self.merged.gateway
        listeners = self.merged.listeners.get(listener_set.key, [])
        rejection = listener_set.rejection
        if not gateway.listener_set_namespaces.allows(view, listener_set.key.namespace):
            message = f"The {gateway.describe()} does not allow ListenerSets from this namespace"
            rejection = SpecError(message, "NotAllowed")
        elif self.merged.rejection is not None:
            rejection = SpecError(f"The {gateway.describe()} is not accepted", "ParentNotAccepted")
        elif rejection is None and not any(listener.is_valid for listener in listeners):
            rejection = SpecError("None of the listeners is valid", "ListenersNotValid")
        error = rejection or self._pending(listeners)
        conditions = [
            _accepted(rejection, listeners),
            outcome("Programmed", error, "The ListenerSet is serving"),
        ]
        return {
            "conditions": condition_trees(conditions, self.previous, self.entry, self.now),
            "listeners": self._listener_statuses(listeners),
        }

    def _gateway_error(self, listeners: Sequence[MergedListener]) -> SpecError | None:
        """Return why the Gateway is not programmed."""
        if self.merged.rejection is not None:
            return SpecError(self.merged.rejection.message, "Invalid")
        if not any(listener.is_valid for listener in listeners):
            return SpecError("None of the listeners is valid", "Invalid")
        static, exposure = _static_addresses(self.merged.gateway), self.exposure
        if len(static) > 1:
            message = f"A Gateway can have only one static address, so {static[1]} is not used"
            return SpecError(message, "AddressNotUsable")
        if static and static[0] not in exposure.addresses:
            cause = f": {exposure.problem}" if exposure.problem else ""
            return SpecError(f"The address {static[0]} is not assigned{cause}", "AddressNotUsable")
        if not exposure.addresses:
            message = exposure.problem or "The Gateway has no address"
            return SpecError(message, "AddressNotAssigned")
        return self._pending(listeners)

    def _references_error(self, listeners: Sequence[MergedListener]) -> SpecError | None:
        if self.merged.client_certificate_error is not None:
            return self.merged.client_certificate_error
        for listener in listeners:
            if error := listener.certificate_error or listener.spec.kinds_error:
                message = f'The listener "{listener.spec.name}" has an invalid reference'
                return SpecError(f"{message}: {error.message}", "ListenersNotResolved")
        return None

    def _pending(self, listeners: Sequence[MergedListener]) -> SpecError | None:
        """Return why clients cannot reach some of the valid listeners yet."""
        exposure = self.exposure
        for listener in listeners:
            port = listener.spec.port
            is_udp = listener.spec.protocol == "UDP"
            is_open = port in (exposure.udp_ports if is_udp else exposure.serving_ports)
            if listener.is_valid and not (exposure.addresses and is_open):
                message = exposure.problem or f"No gateway accepts connections on port {port} yet"
                return SpecError(message, "Pending")
        return None

    def _listener_statuses(self, listeners: Sequence[MergedListener]) -> list[Tree]:
        previous = {tree["name"]: tree for tree in self.previous.get("listeners", ())}
        return [
            {
                "name": listener.spec.name,
                "supportedKinds": [
                    {"group": GROUP, "kind": kind} for kind in listener.spec.route_kinds
                ],
                "attachedRoutes": self.attached_routes.get(listener.spec.name, 0),
                "conditions": condition_trees(
                    self._listener_conditions(listener),
                    previous.get(listener.spec.name, {}),
                    self.entry,
                    self.now,
                ),
            }
            for listener in listeners
        ]

    def _listener_conditions(self, listener: MergedListener) -> list[CustomCondition]:
        rejection = listener.rejection
        unresolved = listener.certificate_error or listener.spec.kinds_error
        conflicted = CustomCondition(
            "Conflicted", False, "NoConflicts", "No other listener conflicts with this one"
        )
        error = self._pending([listener])
        if rejection is not None and rejection.reason in CONFLICTS:
            error = rejection
            conflicted = CustomCondition("Conflicted", True, error.reason, error.message)
        elif cause := self.merged.rejection if listener.is_valid else rejection or unresolved:
            error = SpecError(cause.message, "Invalid")
        return [
            outcome("Accepted", rejection, "The listener is accepted"),
            outcome("Programmed", error, "The listener is serving"),
            outcome("ResolvedRefs", unresolved, "All references are valid"),
            conflicted,
        ]


def _accepted(rejection: SpecError | None, listeners: Sequence[MergedListener]) -> CustomCondition:
    invalid = [listener.spec.name for listener in listeners if not listener.is_valid]
    if rejection is None and invalid:
        message = f"These listeners are not valid: {', '.join(invalid)}"
        return CustomCondition("Accepted", True, "ListenersNotValid", message)
    return outcome("Accepted", rejection, "All listeners are valid")


def _insecure_validation(merged: MergedGateway) -> Iterator[CustomCondition]:
    ports = {
        port
        for port, listeners in merged.ports.items()
        for listener in listeners.values()
        if listener.client_validation is not None
        and listener.client_validation.mode == ClientValidation.INSECURE_FALLBACK
    }
    if ports:
        numbers = ", ".join(map(str, sorted(ports)))
        message = f"Clients without a valid certificate are accepted on these ports: {numbers}"
        yield CustomCondition(
            "InsecureFrontendValidationMode", True, "ConfigurationChanged", message
        )


def _static_addresses(gateway: RouteParent) -> list[str]:
    """Return the requested addresses. An item without a value asks for any address."""
    values = (address.get("value") for address in gateway.spec.get("addresses", ()))
    return [value for value in values if value]
