"""Puts the items of the routing table into words, without naming what the caller may not read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.rpc.v1.gateways_pb2 import ValueMatch
from holdfast.control.features.gateway.controllers.gateway_api.objects import KIND_NAMES
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from holdfast.api.rpc.v1 import gateways_pb2 as routing

NOT_FOUND = 404
_KINDS = {INGRESSES: "Ingress", **KIND_NAMES}
_RESOURCES = {kind: resource for resource, kind in _KINDS.items()}
_PATH_TYPES = {
    ValueMatch.PREFIX: "prefix",
    ValueMatch.EXACT: "exact",
    ValueMatch.REGULAR_EXPRESSION: "regular expression",
    ValueMatch.CHARACTER_PREFIX: "prefix of characters",
}


def owner_key(owner: routing.RouteOwner) -> Key:
    """Return the key of the object that an item was translated from."""
    return Key(_RESOURCES[owner.kind], owner.namespace, owner.name)


def object_name(key: Key) -> str:
    """Return the name of an Ingress or Gateway API object, as in "ingress/shop (default)"."""
    return f"{_KINDS[key.resource].lower()}/{key.name} ({key.namespace})"


def describe_match(match: routing.RouteMatch) -> str:
    """Return a match's path and conditions, as in "/api (prefix, method POST)"."""
    conditions = [_PATH_TYPES[match.path.type]]
    if match.method:
        conditions.append(f"method {match.method}")
    for noun, values in (
        ("header", match.headers),
        ("parameter", match.query_parameters),
        ("cookie", match.cookies),
    ):
        for value in values:
            operator = "~" if value.type == ValueMatch.REGULAR_EXPRESSION else "="
            conditions.append(f"{noun} {value.name}{operator}{value.value}")
    return f"{match.path.value or '/'} ({', '.join(conditions)})"


def backend_name(context: DiagnosisContext, owner: Key, backend: routing.BackendReference) -> str:
    """Return a Service port that a readable route leads to, as in "service/web:80"."""
    name = f"service/{backend.service}:{backend.port}"
    if backend.namespace == owner.namespace:
        return name
    # A Gateway API route names its backends itself, but an Ingress does not name its canary.
    is_named = owner.resource != INGRESSES
    if is_named or context.may_read("services", backend.namespace, backend.service):
        return f"{backend.namespace}/{name}"
    return "a Service of another namespace"


def describe_backends(
    context: DiagnosisContext, owner: Key, backends: Sequence[routing.WeightedBackend]
) -> str:
    """Return the backends that get requests, with their shares if there are several."""
    used = [backend for backend in backends if backend.weight]
    total = sum(backend.weight for backend in used)
    names = [
        (
            backend_name(context, owner, backend.reference)
            if backend.HasField("reference")
            else "an invalid backend"
        )
        + (f" ({100 * backend.weight / total:.3g}%)" if len(used) > 1 else "")
        for backend in used
    ]
    return ", ".join(names) or "no backend"


def describe_split(backend: routing.ServiceBackend) -> str:
    """Return the share of requests that each group of a backend's endpoints gets."""
    total = sum(group.weight for group in backend.groups)
    shares = []
    for index, group in enumerate(backend.groups):
        kind, _, name = group.name.partition("/")
        role = "the canary" if group.canary else "the other revisions of"
        subject = f"{role} {kind.lower()}/{name}" if name else "other workloads"
        pods = format_names(
            item.pod or item.address for item in backend.endpoints if item.group == index
        )
        shares.append(f"{100 * group.weight / total:.3g}% to {subject} ({pods})")
    return f"requests are split: {', '.join(shares)}"


def describe_target(context: DiagnosisContext, owner: Key, rule: routing.RouteRule) -> str:
    """Return what answers the requests of a rule."""
    if rule.HasField("maintenance"):
        return "the maintenance page"
    if rule.status:
        return f"a {rule.status} response"
    if rule.HasField("redirect"):
        return f"a {rule.redirect.status} redirect to {describe_redirect(rule.redirect)}"
    return describe_backends(context, owner, rule.backends)


def describe_redirect(redirect: routing.RequestRedirect) -> str:
    """Return a redirect's location, or the parts of the URL that it replaces."""
    parts = {"scheme": redirect.scheme, "host": redirect.hostname, "port": redirect.port}
    changes = [f"the {name} {value}" for name, value in parts.items() if value]
    changes += _path_change(redirect.path)
    return redirect.location or " and ".join(changes) or "the same URL"


def admission_steps(rule: routing.RouteRule) -> Iterator[str]:
    """Yield a clause for each check that a rule makes before it answers a request."""
    if rule.allowed_sources:
        yield f"responds with 403 to clients outside {format_names(rule.allowed_sources)}"
    if rule.denied_sources:
        yield f"responds with 403 to clients in {format_names(rule.denied_sources)}"
    if rule.HasField("client_authentication"):
        clients = rule.client_authentication
        subject = clients.subject.value and f" whose subject matches {clients.subject.value}"
        verb = "asks for" if clients.accepts_missing and not subject else "requires"
        yield f"{verb} a client certificate{subject}"
    if rule.HasField("rate_limit"):
        yield f"limits each client to {rule.rate_limit.requests_per_second:g} requests per second"
    if rule.body_bytes_max:
        yield f"responds with 413 to a body of more than {rule.body_bytes_max} bytes"
    if rule.HasField("cors"):
        origins = format_names(rule.cors.allow_origins) or "no origin"
        yield f"allows cross-origin requests from {origins}"
    if rule.HasField("basic_authentication"):
        yield "requires basic authentication"
    if rule.HasField("external_authentication"):
        authentication = rule.external_authentication
        yield f"requires the approval of {authentication.host}{authentication.path}"


def forwarding_steps(rule: routing.RouteRule) -> Iterator[str]:
    """Yield a clause for each way in which a rule changes a request that it forwards."""
    if rule.rewrite.hostname:
        yield f"rewrites the host to {rule.rewrite.hostname}"
    yield from (f"rewrites the request to {change}" for change in _path_change(rule.rewrite.path))
    for noun, changes in (("request", rule.request_headers), ("response", rule.response_headers)):
        if names := [*(header.name for header in (*changes.set, *changes.add)), *changes.remove]:
            yield f"changes the {noun} headers {format_names(names)}"
    for mirror in rule.mirrors:
        yield f"copies {mirror.fraction * 100:.3g}% of requests to service/{mirror.backend.service}"
    if rule.HasField("affinity"):
        yield f"keeps a client on one pod with the cookie {rule.affinity.name}"
    if rule.timeout_ms > 0:
        yield f"responds with 504 if the backend is silent for {rule.timeout_ms / 1000:g} s"


def _path_change(change: routing.PathChange) -> list[str]:
    field = change.WhichOneof("change")
    if field is None:
        return []
    return [f"the {'path prefix' if field == 'prefix' else 'path'} {getattr(change, field) or '/'}"]
