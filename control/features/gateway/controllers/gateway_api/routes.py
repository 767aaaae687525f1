"""Attaches a route to its parents' listeners, and computes its routing items and status.

No result depends on other routes or on any status. That of a TLSRoute or TCPRoute, or of a route
with TLS to a backend, also depends on the other listeners of its Gateways, and on certificates.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import HTTP_ROUTES, TLS_ROUTES, UDP_ROUTES
from holdfast.api.features.gateway.ingress.annotations import parse_route_options
from holdfast.api.features.gateway.routing.keys import backend_references
from holdfast.api.rpc.v1.gateways_pb2 import (
    HttpRoute,
    RouteAttachment,
    RouteOwner,
    RouteRule,
    RoutingItem,
    TlsHost,
    WeightedBackend,
)
from holdfast.control.controllers.custom_status import CustomCondition
from holdfast.control.features.gateway.controllers.gateway_api import hostnames
from holdfast.control.features.gateway.controllers.gateway_api.gateways import frontend_key
from holdfast.control.features.gateway.controllers.gateway_api.merging import (
    INVALID_CLIENT_CERTIFICATE,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    KIND_NAMES,
    REQUEST_ROUTES,
    SpecError,
    Tree,
    check_fields,
    object_key,
    outcome,
    parent_key,
    seniority,
    shared_statuses,
)
from holdfast.control.features.gateway.controllers.gateway_api.rules import RuleTranslator
from holdfast.control.features.gateway.controllers.ingress.matches import ACME_PREFIX

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
        RecordingView,
        Source,
    )
    from holdfast.control.features.gateway.controllers.gateway_api.parents import (
        ListenerSpec,
        RouteParent,
    )
    from holdfast.control.features.gateway.controllers.gateway_api.state import GatewayApiState

TLS_HOSTS_MAX = 1024
"""The most pairs of listener and hostname of one TLSRoute."""
PARENTS_MAX = 32
"""The most entries of `status.parents`, according to the CRDs."""
_REFERENCE_FIELDS = frozenset({"group", "kind", "namespace", "name", "sectionName", "port"})


class _Attachment(NamedTuple):
    parent: RouteParent
    listener: ListenerSpec
    hostnames: list[str]


@dataclass(slots=True)
class TranslatedRoute:
    """What follows from a route."""

    items: list[RoutingItem] = field(default_factory=list)
    listeners: list[tuple[ReconcileKey, str]] = field(default_factory=list)
    """The parents and names of the listeners in whose attachedRoutes it counts."""
    conditions: list[tuple[Tree, list[CustomCondition]]] = field(default_factory=list)
    """Each parentRef that the built-in gateway is responsible for, with its conditions."""
    udp_backends: dict[str, Sequence[WeightedBackend]] = field(default_factory=dict)
    """The backends of a UDPRoute by listener key. They do not enter the routing table."""


def translate_route(
    view: RecordingView, state: GatewayApiState, entry: CacheEntry, spec: Tree
) -> TranslatedRoute:
    """Return the items and conditions of a route."""
    key, route = object_key(entry), TranslatedRoute()
    attachments, references = _attach(view, state, key, spec)
    if not references:
        return route
    passes_through = key.resource == TLS_ROUTES and not any(
        attachment.listener.certificate_references for attachment in attachments
    )
    backend_tls = None if passes_through or key.resource == UDP_ROUTES else state.backend_tls
    translator = RuleTranslator(view, state.grants, backend_tls, key)
    rules = _with_annotations(translator.translate(spec, seniority(entry)), entry)
    errors = translator.rule_errors
    rejection = _combined(errors) if len(errors) == len(rules) else None
    owner = RouteOwner(kind=KIND_NAMES[key.resource], namespace=key.namespace, name=key.name)
    backends = [] if errors else [backend for rule in rules for backend in rule.backends]
    identify = partial(_add_client_certificate, view, state, translator.reference_errors)
    if key.resource in REQUEST_ROUTES:
        for suffix, group in _by_client_certificate(view, state, attachments).items():
            items = _http_items(owner, group, rules, suffix)
            route.items += identify(group[0].parent, items) if suffix else items
    elif key.resource == UDP_ROUTES:
        route.udp_backends = {
            parent.listener_key(item): backends for parent, item, _ in attachments
        }
    elif sum(len(attachment.hostnames) for attachment in attachments) > TLS_HOSTS_MAX:
        rejection = SpecError(f"The route has more than {TLS_HOSTS_MAX} hostnames on all listeners")
    else:
        template = TlsHost(owner=owner, precedence=seniority(entry), backends=backends)
        for attachment in attachments:
            route.items += identify(
                attachment.parent, _tls_items(view, state, attachment, template)
            )
    if rejection is None:
        route.listeners = [(parent.key, listener.name) for parent, listener, _ in attachments]
    unresolved = _combined(translator.reference_errors)
    for reference, parent_error in references:
        error = parent_error or rejection
        conditions = [
            outcome("Accepted", error, "The route is accepted"),
            outcome("ResolvedRefs", unresolved, "All references are valid"),
        ]
        if error is None and (dropped := _combined(errors)):
            # The specification prescribes the first two words.
            message = f"Dropped Rules respond with 500: {dropped.message}"
            conditions.append(
                CustomCondition("PartiallyInvalid", True, "UnsupportedValue", message)
            )
        route.conditions.append((reference, conditions))
    return route


def parent_statuses(
    route: TranslatedRoute, previous: Sequence[Tree], entry: CacheEntry, now: float
) -> list[Tree]:
    """Return the new `status.parents`. The entries of other controllers stay where they are."""
    return shared_statuses(route.conditions, previous, entry, now, "parentRef", PARENTS_MAX)


def _with_annotations(rules: list[RouteRule], entry: CacheEntry) -> list[RouteRule]:
    if entry.key.resource != HTTP_ROUTES:
        return rules
    annotated = parse_route_options(entry.message.metadata.annotations).rule
    for rule in rules:
        rule.MergeFrom(annotated)
        if all(match.path.value.startswith(ACME_PREFIX.rstrip("/")) for match in rule.matches):
            rule.ClearField("maintenance")
    return rules


def _combined(errors: Sequence[SpecError]) -> SpecError | None:
    if not errors:
        return None
    return SpecError(". ".join(dict.fromkeys(error.message for error in errors)), errors[0].reason)


def _attach(
    view: RecordingView, state: GatewayApiState, route: ReconcileKey, spec: Tree
) -> tuple[list[_Attachment], list[tuple[Tree, SpecError | None]]]:
    """Return a route's attachments, and each parentRef of ours with the reason why it has none."""
    attachments: dict[str, _Attachment] = {}
    references = []
    for index, reference in enumerate(spec.get("parentRefs", ())):
        key = parent_key(reference, route.namespace)
        parent = None if key is None else state.parents.get(view, key)
        gateway = None if parent is None else state.parents.served_gateway(view, parent)
        if parent is None or gateway is None:
            continue
        rejection = None
        try:
            check_fields(reference, _REFERENCE_FIELDS, f"spec.parentRefs[{index}]")
            policy = gateway.listener_set_namespaces
            if parent is not gateway and not policy.allows(view, parent.key.namespace):
                message = f"The {gateway.describe()} does not allow the {parent.describe()}"
                raise SpecError(message, "NoMatchingParent")
            for attachment in _attachments(view, route, spec, reference, parent):
                attachments[parent.listener_key(attachment.listener)] = attachment
        except SpecError as error:
            rejection = error.with_traceback(None)
        view.sources.update(_listener_sources(parent, reference, spec, rejection))
        references.append((reference, rejection))
    return list(attachments.values()), references


def _listener_sources(
    parent: RouteParent, reference: Tree, spec: Tree, rejection: SpecError | None
) -> list[Source]:
    """Return the sources for the listeners that can change the outcome of a parentRef."""
    if "sectionName" in reference:
        return [parent.listener_source("name", reference["sectionName"])]
    names = spec.get("hostnames", ())
    # Any listener can change the reason of a rejection, or lie within a wildcard.
    if rejection is not None or not names or any(name.startswith("*") for name in names):
        return [parent.listener_source()]
    return [
        parent.listener_source("hostname", covering)
        for name in names
        for covering in hostnames.covering(name)
    ]


def _attachments(
    view: RecordingView, route: ReconcileKey, spec: Tree, reference: Tree, parent: RouteParent
) -> list[_Attachment]:
    """Return the attachments for one parentRef. Raises SpecError if there are none."""
    listeners = [listener for listener in parent.listeners if listener.is_named_by(reference)]
    if not listeners:
        message = f"The {parent.describe()} has no listener with this sectionName and port"
        raise SpecError(message, "NoMatchingParent")
    kind = KIND_NAMES[route.resource]
    listeners = [
        listener
        for listener in listeners
        if kind in listener.route_kinds and listener.route_namespaces.allows(view, route.namespace)
    ]
    if not listeners:
        raise SpecError(
            f"No matching listener of the {parent.describe()} allows {kind}s from the namespace"
            f' "{route.namespace}"',
            "NotAllowedByListeners",
        )
    attachments = [
        _Attachment(parent, listener, shared)
        for listener in listeners
        if (shared := hostnames.intersection(listener.hostname, spec.get("hostnames", ())))
    ]
    if not attachments:
        message = f"No matching listener of the {parent.describe()} serves the route's hostnames"
        raise SpecError(message, "NoMatchingListenerHostname")
    return attachments


def _by_client_certificate(
    view: RecordingView, state: GatewayApiState, attachments: Iterable[_Attachment]
) -> dict[str, list[_Attachment]]:
    """Group attachments by "/NAMESPACE/GATEWAY" if that Gateway has a certificate, or by ""."""
    groups: dict[str, list[_Attachment]] = {}
    for attachment in attachments:
        key = attachment.parent.gateway
        gateway = state.parents.get(view, key)
        has_certificate = gateway is not None and gateway.spec.get("tls", {}).get("backend")
        suffix = f"/{key.namespace}/{key.name}" if has_certificate else ""
        groups.setdefault(suffix, []).append(attachment)
    return groups


def _add_client_certificate(
    view: RecordingView,
    state: GatewayApiState,
    errors: list[SpecError],
    parent: RouteParent,
    items: list[RoutingItem],
) -> list[RoutingItem]:
    """Give the backends with TLS the client certificate of the parent's Gateway.

    If that is unusable, they are left without a trusted CA, so that the gateway does not connect.
    """
    references = [
        reference
        for item in items
        for reference in backend_references(item)
        if reference.HasField("tls")
    ]
    if not references or (merged := state.merged(view, parent)) is None:
        return items
    for reference in references:
        if merged.client_certificate is not None:
            reference.tls.client_certificate.CopyFrom(merged.client_certificate)
        elif merged.client_certificate_error is not None:
            reference.tls.ca_pem, reference.tls.system_cas = b"", False
            message = f"The client certificate of the {merged.gateway.describe()} is not usable"
            errors.append(SpecError(message, INVALID_CLIENT_CERTIFICATE))
    return items


def _http_items(
    owner: RouteOwner,
    attachments: Sequence[_Attachment],
    rules: Iterable[RouteRule],
    key_suffix: str,
) -> list[RoutingItem]:
    rules = [rule for rule in rules if rule.matches]
    if not rules:
        return []
    route = HttpRoute(
        owner=owner,
        rules=rules,
        attachments=[
            RouteAttachment(listener=parent.listener_key(listener), hostnames=shared)
            for parent, listener, shared in attachments
        ],
    )
    key = f"route/{owner.kind}/{owner.namespace}/{owner.name}{key_suffix}"
    return [RoutingItem(key=key, route=route)]


def _tls_items(
    view: RecordingView, state: GatewayApiState, attachment: _Attachment, template: TlsHost
) -> list[RoutingItem]:
    """Return a TlsHost for each hostname that no more specific listener of the port takes.

    A TCPRoute has only the hostname "".
    """
    parent, spec, shared = attachment
    merged = state.merged(view, parent)
    listeners = merged.ports.get(spec.port, {}) if merged else {}
    listener = listeners.get(spec.hostname)
    if listener is None or listener.spec is not spec or not listener.is_valid:
        return []
    owner, digest = template.owner, hashlib.sha256(listener.key.encode()).hexdigest()[:32]
    items = []
    for hostname in shared:
        if next(filter(listeners.__contains__, hostnames.covering(hostname))) != spec.hostname:
            continue
        tls_host = TlsHost(
            frontend=frontend_key(parent.gateway, spec.port),
            hostname=hostname,
            certificates=listener.certificates,
            forwards_tcp=bool(listener.certificates),
        )
        tls_host.MergeFrom(template)
        if spec.protocol == "TLS" and not listener.certificates:
            for backend in tls_host.backends:
                if backend.reference.HasField("tls"):
                    backend.reference.ClearField("tls")  # It gets the client's own TLS.
        key = f"route/{owner.kind}/{owner.namespace}/{owner.name}/{digest}/{hostname}"
        items.append(RoutingItem(key=key, tls_host=tls_host))
    return items
