"""Recognizes the annotations that protect an Ingress in a way that the gateway cannot enforce.

Most belong to other controllers. Their names are matched by words rather than listed, so that an
unknown one is taken for a protection too. That includes every reference to a middleware, plugin or
policy, because only the other controller knows what it does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

IGNORE_ANNOTATION = "holdfast.dev/ignore-annotations"
"""The comma-separated annotations that, according to the Ingress's owner, protect nothing."""
UNPROTECTED_ANNOTATION = "holdfast.dev/served-unprotected"
"""Likewise, those without which the Ingress was served before an upgrade. `why` reports them."""

_NGINX_DOMAIN = "nginx.ingress.kubernetes.io"
_NGINX_PROTECTIONS = {
    "auth-proxy-set-headers": re.compile(r"."),
    "modsecurity-snippet": re.compile(r"secruleengine\s{1,99}on"),
    "proxy-ssl-verify": re.compile(r"^on$"),
}
"""Those that the gateway does not support, with the values that turn them on."""
_NGINX_RESTRICTION = re.compile(
    rf"{re.escape(_NGINX_DOMAIN)}/(?:auth-(?:type|url|tls-secret)|\w+-source-range)"
)
"""Those that the gateway enforces for an Ingress, but not for a route of Gateway API."""
_CONTROLLER = re.compile(
    r"ingress|traefik|nginx|haproxy|konghq|apisix|contour|pomerium|zalando|higress|ngrok|openshift"
    r"|bunkerweb|caddy"
)
_PROTECTION = re.compile(
    r"auth(?!ority)|jwt|oidc|(?:allow|white|deny|block|black)[-_]?list|source-range|inbound-cidrs"
    r"|security-groups|client-(?:ca|crl|cert)|mtls|waf|modsecurity|middlewares|plugin"
    r"|tls\.options|^polic(?:y|ies)$|^allowed_|^skipper-(?:filter|predicate|routes)$"
)
_RESTRICTING_WORD = re.compile(r"\b(?:allow|deny|reject|internal|satisfy)\b|auth|\b40[13]\b")
_PUBLIC_ENTRY_POINTS = {"web", "websecure", "http", "https"}
_NO_EFFECT = {"false", "off", "none", "default", "0.0.0.0/0", "::/0"}


def unenforceable(annotations: Mapping[str, str]) -> list[str]:
    """Return the sorted names of such annotations, except for those that the owner has waived."""
    waived = listed(annotations, IGNORE_ANNOTATION)
    return sorted(
        name for name in annotations if name not in waived and _protects(name, annotations[name])
    )


def unenforceable_on_route(annotations: Mapping[str, str]) -> list[str]:
    """Like `unenforceable`, for an HTTPRoute or GRPCRoute."""
    names = set(filter(_NGINX_RESTRICTION.fullmatch, annotations))
    return sorted({*unenforceable(annotations), *names - listed(annotations, IGNORE_ANNOTATION)})


def listed(annotations: Mapping[str, str], name: str) -> set[str]:
    """Return the names in `IGNORE_ANNOTATION` or `UNPROTECTED_ANNOTATION`."""
    return _items(annotations.get(name, ""))


def _items(text: str) -> set[str]:
    return set(text.replace(",", " ").split())


def _protects(annotation: str, value: str) -> bool:
    domain, _, name = annotation.lower().rpartition("/")
    # Traefik 1 also has names without a slash, such as traefik.frontend.auth.basic.
    if not _CONTROLLER.search(domain or name):
        return False
    value = value.strip().lower()
    if domain == _NGINX_DOMAIN:
        return name in _NGINX_PROTECTIONS and bool(_NGINX_PROTECTIONS[name].search(value))
    if name.endswith(("entrypoints", "entry-points")):
        return bool(value) and _PUBLIC_ENTRY_POINTS.isdisjoint(_items(value))
    if name == "scheme":
        return value == "internal"
    if "snippet" in name or name.startswith("config-"):
        return bool(_RESTRICTING_WORD.search(value))
    is_denial = "deny" in name or "block" in name or "black" in name
    is_harmless = _items(value) <= (set() if is_denial else _NO_EFFECT)
    return bool(_PROTECTION.search(name)) and not is_harmless
