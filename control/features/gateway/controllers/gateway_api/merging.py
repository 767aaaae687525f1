"""Merges the listeners of a Gateway and its ListenerSets: their conflicts and certificates.

The Gateway's own listeners win conflicts, and then those of older ListenerSets. Listeners of one
object that conflict with each other all lose. A listener without a usable certificate keeps its
port and hostname, so that its clients never reach another listener's routes instead.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.control.features.gateway.controllers.certificates import (
    UnusableSecretError,
    serving_certificate,
)
from holdfast.control.features.gateway.controllers.gateway_api.classes import class_rejection
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    SpecError,
    Tree,
    check_fields,
)

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import ServingCertificate
    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import RecordingView
    from holdfast.control.features.gateway.controllers.gateway_api.grants import GrantIndex
    from holdfast.control.features.gateway.controllers.gateway_api.parents import (
        ListenerSpec,
        ParentIndex,
        RouteParent,
    )

LISTENERS_MAX = 1024
"""The most listeners that a Gateway serves, including those of its ListenerSets."""
PORTS_MAX = 64
"""The most ports of a Gateway. Each takes a node port."""
CONFLICTS = ("HostnameConflict", "ProtocolConflict")
_INVALID_CERTIFICATE = "InvalidCertificateRef"


@dataclass(frozen=True, slots=True, kw_only=True)
class MergedListener:
    """A listener among all the listeners of its Gateway."""

    spec: ListenerSpec
    key: str
    """The key of its routing item."""
    rejection: SpecError | None
    """Why it is not accepted, which may be a conflict."""
    certificates: tuple[ServingCertificate, ...]
    """Those that are usable."""
    certificate_error: SpecError | None
    """Why the first unusable certificate is unusable."""

    @property
    def is_valid(self) -> bool:
        """Whether it can serve any route."""
        has_certificate = bool(self.certificates) or not self.spec.certificate_references
        return self.rejection is None and has_certificate and bool(self.spec.route_kinds)


@dataclass(slots=True)
class MergedGateway:
    """A Gateway that the built-in gateway is responsible for, with its ListenerSets."""

    gateway: RouteParent
    rejection: SpecError | None = None
    """Why the Gateway is not accepted. It then serves nothing."""
    listeners: dict[ReconcileKey, list[MergedListener]] = field(default_factory=dict)
    """The listeners of the Gateway and of each ListenerSet that may attach to it."""
    ports: dict[int, dict[str, MergedListener]] = field(default_factory=dict)
    """The accepted listeners by port and hostname."""


class ListenerCertificates:
    """Resolves the certificates of one Gateway, and parses only the Secrets that have changed."""

    def __init__(self, grants: GrantIndex) -> None:
        self._grants = grants
        self._previous: dict[tuple[str, str, int], ServingCertificate] = {}
        self._current: dict[tuple[str, str, int], ServingCertificate] = {}

    def start_merge(self) -> None:
        """Forget the certificates that the last merge did not use."""
        self._previous, self._current = self._current, {}

    def resolve(
        self, view: RecordingView, referrer: ReconcileKey, reference: Tree
    ) -> ServingCertificate:
        """Return the certificate that a certificateRef names. Raises SpecError."""
        group, kind = reference.get("group", ""), reference.get("kind", "Secret")
        namespace, name = reference.get("namespace") or referrer.namespace, reference["name"]
        if (group, kind) != ("", "Secret"):
            message = f'A certificate must be a Secret, not a {kind} of the group "{group}"'
            raise SpecError(message, _INVALID_CERTIFICATE)
        self._grants.check(view, referrer, kind, namespace, name)
        entry = view.get("secrets", namespace, name)
        if entry is None:
            raise SpecError(f"The Secret {namespace}/{name} does not exist", _INVALID_CERTIFICATE)
        version = (namespace, name, entry.revision)
        try:
            certificate = self._previous.get(version) or serving_certificate(entry.message)
        except UnusableSecretError as error:
            message = f"The Secret {namespace}/{name} {error}"
            raise SpecError(message, _INVALID_CERTIFICATE) from None
        self._current[version] = certificate
        return certificate


def merge(
    view: RecordingView, parents: ParentIndex, secrets: ListenerCertificates, gateway: RouteParent
) -> MergedGateway:
    """Return the state of a Gateway whose class the built-in gateway serves."""
    secrets.start_merge()
    merged = MergedGateway(gateway)
    try:
        _check_gateway(gateway, parents.class_of(view, gateway) or {})
    except SpecError as error:
        merged.rejection = error.with_traceback(None)
    _add_listeners(view, secrets, merged, gateway)
    if merged.rejection is None and not merged.ports:
        merged.rejection = SpecError("None of the listeners is accepted", "ListenersNotValid")
    if merged.rejection is not None:
        merged.ports.clear()
        return merged
    for listener_set in parents.listener_sets(gateway.key):
        is_allowed = gateway.listener_set_namespaces.allows(view, listener_set.key.namespace)
        if is_allowed and listener_set.rejection is None:
            _add_listeners(view, secrets, merged, listener_set)
    return merged


def _check_gateway(gateway: RouteParent, class_spec: Tree) -> None:
    if gateway.rejection is not None:
        raise SpecError(gateway.rejection.message, gateway.rejection.reason)
    if (error := class_rejection(class_spec)) is not None:
        raise SpecError(f"The GatewayClass is not accepted: {error.message}", error.reason)
    infrastructure = gateway.spec.get("infrastructure", {})
    if "parametersRef" in infrastructure:
        raise SpecError(
            "The built-in gateway takes no parameters; remove spec.infrastructure.parametersRef",
            "InvalidParameters",
        )
    check_fields(infrastructure, ("labels", "annotations"), "spec.infrastructure")
    tls = gateway.spec.get("tls", {})
    check_fields(tls, ("frontend", "backend"), "spec.tls")
    check_fields(tls.get("frontend", {}), ("default", "perPort"), "spec.tls.frontend")
    for address in gateway.spec.get("addresses", ()):
        if address.get("type", "IPAddress") != "IPAddress":
            message = f'The address type "{address["type"]}" is not supported; use IPAddress'
            raise SpecError(message, "UnsupportedAddress")


def _add_listeners(
    view: RecordingView, secrets: ListenerCertificates, merged: MergedGateway, parent: RouteParent
) -> None:
    listeners = merged.listeners[parent.key] = []
    for spec in parent.listeners:
        certificates, certificate_error = [], None
        for reference in spec.certificate_references:
            try:
                certificates.append(secrets.resolve(view, parent.key, reference))
            except SpecError as error:
                certificate_error = certificate_error or error.with_traceback(None)
        listener = MergedListener(
            spec=spec,
            key=parent.listener_key(spec),
            rejection=_listener_rejection(merged, parent, spec),
            certificates=tuple(certificates),
            certificate_error=certificate_error,
        )
        listeners.append(listener)
        if listener.rejection is None:
            merged.ports.setdefault(spec.port, {})[spec.hostname] = listener


def _listener_rejection(
    merged: MergedGateway, parent: RouteParent, spec: ListenerSpec
) -> SpecError | None:
    accepted = merged.ports.get(spec.port, {})
    rivals = [
        sibling
        for sibling in parent.listeners
        if sibling.port == spec.port and sibling is not spec and sibling.rejection is None
    ]
    # The accepted listeners of a port have compatible protocols, so any of them stands for all.
    if senior := accepted.get(spec.hostname) or next(iter(accepted.values()), None):
        rivals.append(senior.spec)
    if spec.protocol != "UDP" and any(_transport(rival) != _transport(spec) for rival in rivals):
        message = f"Another listener uses the port {spec.port} for an incompatible protocol"
        return SpecError(message, "ProtocolConflict")
    if spec.rejection is not None:
        return spec.rejection
    if any(rival.hostname == spec.hostname for rival in rivals):
        message = f"Another listener has the same hostname on the port {spec.port}"
        return SpecError(message, "HostnameConflict")
    if spec.certificate_references and _validates_clients(merged.gateway, spec.port):
        return SpecError(
            "The Gateway's spec.tls.frontend asks for client certificates, which are not supported"
        )
    if not accepted and len(merged.ports) >= PORTS_MAX:
        return SpecError(f"The Gateway already has {PORTS_MAX} ports", "PortUnavailable")
    if sum(map(len, merged.ports.values())) >= LISTENERS_MAX:
        return SpecError(f"The Gateway already has {LISTENERS_MAX} listeners", "TooManyListeners")
    return None


def _transport(spec: ListenerSpec) -> str:
    """Return a value that is equal for listeners that can share a port."""
    return "TLS" if spec.protocol == "HTTPS" else spec.protocol


def _validates_clients(gateway: RouteParent, port: int) -> bool:
    frontend = gateway.spec.get("tls", {}).get("frontend", {})
    per_port = {item["port"]: item["tls"] for item in frontend.get("perPort", ())}
    return bool(per_port.get(port, frontend.get("default")))
