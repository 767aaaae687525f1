"""Completes the authentication of an Ingress's rules from Secrets, Services and other Ingresses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import (
    NGINX_PREFIX,
    AuthSecret,
    IngressOptions,
    parse_options,
)
from holdfast.api.networking.v1.networking_pb2 import IngressBackend
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RouteRule
from holdfast.control.features.gateway.controllers.ingress import backends, reachability

if TYPE_CHECKING:
    from holdfast.api.features.gateway.ingress.values import AuthUrl
    from holdfast.control.features.gateway.controllers.ingress.inputs import IngressInputs

USERS_MAX = 1000
SEGMENTS_MAX = 16
"""The most segments of a path on `$host` that are compared with the paths of Ingresses."""
_USER_LINE = re.compile(rb"([^:\x00-\x1f\x7f]{1,255}):([!-9;-~]{1,255})(:.*)?")


class IngressAuthError(ValueError):
    """Authentication cannot be enforced. The message is the start of a sentence."""


def add_authentication(
    rule: RouteRule,
    inputs: IngressInputs,
    namespace: str,
    options: IngressOptions,
    host: str,
) -> None:
    """Add the users and the authentication server to a host's rule. Raises IngressAuthError."""
    if options.auth_secret:
        rule.basic_authentication.users.update(_users(inputs, namespace, options.auth_secret))
    if url := options.auth_url:
        try:
            server = _service(inputs, url) if url.service else _server_on_host(inputs, url, host)
            _require_reachable(inputs, namespace, server)
        except (backends.IngressBackendError, IngressAuthError) as error:
            message = f"The annotation {NGINX_PREFIX}auth-url cannot be used. {error}"
            raise IngressAuthError(message) from None
        rule.external_authentication.backend.CopyFrom(server)
        rule.external_authentication.host = url.host or ("" if host.startswith("*") else host)


def _require_reachable(inputs: IngressInputs, namespace: str, server: BackendReference) -> None:
    if not reachability.may_reach(inputs, namespace, server):
        raise IngressAuthError(
            f'NetworkPolicies do not allow the namespace "{namespace}" to connect to the '
            f'authentication server in "{server.namespace}"'
        )


def _users(inputs: IngressInputs, namespace: str, wanted: AuthSecret) -> dict[str, str]:
    """Return the password hashes by user. Errors quote nothing from the Secret."""
    subject = f'The Secret "{wanted.name}" of the annotation {NGINX_PREFIX}auth-secret'
    secret = inputs.get("secrets", namespace, wanted.name)
    if secret is None:
        raise IngressAuthError(f"{subject} does not exist")
    if wanted.is_map:
        lines = [b"%s:%s" % (user.encode(), value.strip()) for user, value in secret.data.items()]
    else:
        lines = [line.strip() for line in secret.data.get("auth", b"").splitlines()]
    lines = [line for line in lines if line and not line.startswith(b"#")]
    if not 0 < len(lines) <= USERS_MAX:
        place = "as its keys" if wanted.is_map else 'in its key "auth"'
        raise IngressAuthError(f"{subject} must have 1 to {USERS_MAX} users {place}")
    users: dict[str, str] = {}
    for line in lines:
        match = _USER_LINE.fullmatch(line)
        if match is None:
            raise IngressAuthError(f"{subject} has an entry that is not USER:HASH")
        users.setdefault(match[1].decode(errors="replace"), match[2].decode())
    return users


def _service(inputs: IngressInputs, url: AuthUrl) -> BackendReference:
    backend = IngressBackend()
    backend.service.name, backend.service.port.number = url.service, url.port
    protocol = BackendReference.HTTPS if url.tls else BackendReference.HTTP1
    return backends.resolve_backend(inputs, url.namespace, backend, protocol)


def _server_on_host(inputs: IngressInputs, url: AuthUrl, host: str) -> BackendReference:
    """Return the backend of the Ingress path that serves the URL's path on a host."""
    url_path = url.path.partition("?")[0]
    for claim in _matching_claims(host, url_path):
        if (claimant := inputs.winner(claim)) is None:
            continue
        ingress = inputs.ingress_of(claimant)
        options = parse_options(ingress)
        path = claims.claimed_path(ingress, claim)
        rule = options.rule
        changes_path = rule.rewrite.HasField("path") and options.is_regex(path.path)
        if options.auth_url or options.auth_secret or changes_path or rule.HasField("redirect"):
            raise IngressAuthError(
                f'The Ingress "{claimant.name}", which serves {url_path}, has authentication, a '
                "rewrite or a redirect"
            )
        return backends.resolve_backend(inputs, claimant.namespace, path.backend, options.protocol)
    raise IngressAuthError(f'No Ingress has a path other than "/" for {host}{url_path}')


def _matching_claims(host: str, url_path: str) -> Iterator[claims.IngressClaim]:
    """Yield the claims of the paths that would serve a URL's path, from the most specific one.

    "/" is left out: it leads to an application, whose 200 for any path would let everybody in.
    """
    segments = url_path.rstrip("/").split("/")[1 : SEGMENTS_MAX + 1]
    if segments:
        yield claims.IngressClaim(claims.ClaimType.PATH, host, "Exact", url_path)
    while segments:
        prefix = "/" + "/".join(segments)
        if url_path.startswith(f"{prefix}/"):
            yield claims.IngressClaim(
                claims.ClaimType.PATH, host, "ImplementationSpecific", f"{prefix}/"
            )
        for path_type in ("Prefix", "ImplementationSpecific"):
            yield claims.IngressClaim(claims.ClaimType.PATH, host, path_type, prefix)
        segments.pop()
