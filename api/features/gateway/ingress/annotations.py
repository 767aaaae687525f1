"""Parses the annotations of an Ingress: those of ingress-nginx, with its defaults, and our own.

An annotation is supported if a function here reads it, and any other of ingress-nginx's is
reported. An invalid value is reported and ignored, unless the annotation protects something: the
Ingress then fails closed, as it does for the annotations that `protections` recognizes. An
HTTPRoute takes a few of the same annotations.

An untranslated snippet fails closed only if it may restrict access, because failing all of them
would take working sites down.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import directives, protections, values
from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason
from holdfast.api.rpc.v1 import gateways_pb2 as routing
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.networking.v1.networking_pb2 import Ingress

T = TypeVar("T")

NGINX_PREFIX = "nginx.ingress.kubernetes.io/"
SHARE_ANNOTATION = "holdfast.dev/share-hosts-with"
"""The comma-separated namespaces that may also use the hosts that this Ingress owns."""
FAILS_CLOSED = "so requests get 503"

HEADER_SIZES_BYTES = (16 << 10, 32 << 10, 64 << 10, 128 << 10)
"""The limits on headers that a gateway can have, from its default. A change reloads HAProxy."""

_OWN_ANNOTATIONS = (
    SHARE_ANNOTATION,
    gateway.COMPRESSION_ANNOTATION,
    gateway.MAINTENANCE_ANNOTATION,
    gateway.MAINTENANCE_ALLOW_ANNOTATION,
    gateway.SERVER_NAME_ANNOTATION,
    gateway.CHALLENGE_ANNOTATION,
)
_FOUND = 302
_TIMEOUT_DEFAULT_S = 60
_CANARY_TOTAL_MIN = 100
_CORS_METHODS = ("GET", "PUT", "POST", "DELETE", "PATCH", "OPTIONS")
_CORS_HEADERS = (
    "DNT", "Keep-Alive", "User-Agent", "X-Requested-With", "If-Modified-Since", "Cache-Control",
    "Content-Type", "Range", "Authorization",
)  # fmt: skip
_CORS_MAX_AGE_S = 1_728_000
_PROTOCOLS = {
    "HTTP": routing.BackendReference.HTTP1,
    "HTTPS": routing.BackendReference.HTTPS,
    "GRPC": routing.BackendReference.H2C,
    "GRPCS": routing.BackendReference.H2_TLS,
}

_ranges = values.list_of(values.source_range)
_tokens = values.list_of(values.token)
_timeout_s = values.integer(1, 2_000_000, "s")  # HAProxy's timers have 31 bits of milliseconds
_age_s = values.integer(0, 2**31 - 1)
_count = values.integer(0, 1_000_000)


class AuthSecret(NamedTuple):
    """The Secret with the users for Basic authentication, in the Ingress's namespace."""

    name: str
    is_map: bool
    """Whether each key is a user, instead of the key "auth" holding an htpasswd file."""


class CanaryPolicy(NamedTuple):
    """Which requests of a path go to a canary's backend."""

    weight: int
    weight_total: int
    overrides: list[routing.BackendOverride]
    """The backend 0 is the primary one, and 1 is the canary's."""


@dataclass(slots=True)
class IngressOptions:
    """What the annotations of an Ingress ask for."""

    rule: routing.RouteRule = field(default_factory=routing.RouteRule)
    """The parts of each rule that depend on neither the path nor other objects."""
    ssl_redirect: bool = True
    """Whether HTTP is redirected on hosts that have TLS."""
    app_root: str = ""
    redirects_www: bool = False
    use_regex: bool = False
    protocol: routing.BackendReference.Protocol.ValueType | None = None
    passthrough: bool = False
    sends_server_name: bool = False
    challenge_service: str = ""
    auth_secret: AuthSecret | None = None
    auth_url: values.AuthUrl | None = None
    canary: CanaryPolicy | None = None
    shared_with: frozenset[str] = frozenset()
    problems: list[IngressProblem] = field(default_factory=list)
    header_bytes: int = 0
    """One of `HEADER_SIZES_BYTES`, or 0 for the default."""
    path_responses: list[directives.SnippetResponse] = field(default_factory=list)
    """Those of the configuration snippet, which apply within the Ingress's paths."""
    host_responses: list[directives.SnippetResponse] = field(default_factory=list)
    """Those of the server snippet, which apply to all paths of the Ingress's hosts."""
    client_ca_secret: str = ""
    client_policy: routing.ClientAuthentication | None = None
    """Set, without its `validation_id`, if clients are asked for a certificate."""

    @property
    def fails_closed(self) -> bool:
        """Return whether the annotations ask for a protection that cannot be enforced."""
        return any(problem.reason is IngressReason.FAILED_CLOSED for problem in self.problems)

    @property
    def is_protected(self) -> bool:
        """Return whether the annotations keep any client out."""
        if any(item.response.status for item in (*self.path_responses, *self.host_responses)):
            return True
        has_ranges = self.rule.allowed_sources or self.rule.denied_sources
        authenticates = self.auth_secret or self.auth_url or self.client_ca_secret
        return bool(has_ranges or authenticates or self.fails_closed)

    def is_regex(self, path: str) -> bool:
        """Return whether a path of the Ingress is a regular expression, as any rewritten one is."""
        rewrite = self.rule.rewrite
        return self.use_regex or (rewrite.HasField("path") and rewrite.path.full_path != path)


class _Reader:
    """Hands out each annotation once, and collects the problems."""

    def __init__(self, unread: dict[str, str], problems: list[IngressProblem]) -> None:
        self.unread = unread
        self.asked: list[str] = []
        self._problems = problems

    def has(self, name: str) -> bool:
        return _full_name(name) in self.unread

    def read(self, name: str, parse: Callable[[str], T], *, protects: bool = False) -> T | None:
        """Return the parsed value, or None if the annotation is missing or invalid."""
        self.asked.append(name)
        value = self.unread.pop(_full_name(name), None)
        if value is None:
            return None
        try:
            return parse(value.strip())
        except values.AnnotationValueError as error:
            self.reject(name, str(error), protects=protects)
            return None

    def reject(self, name: str, complaint: str, *, protects: bool = False) -> None:
        reason = IngressReason.FAILED_CLOSED if protects else IngressReason.INVALID_ANNOTATION
        effect = FAILS_CLOSED if protects else "so it is ignored"
        message = f"The annotation {_full_name(name)} {complaint}, {effect}"
        self._problems.append(IngressProblem(reason, message))

    def skip(self, name: str, value: str, complaint: str) -> None:
        """Report an unsupported annotation. A snippet that restricts access fails closed."""
        if restriction := _snippet_restriction(name, value):
            self.reject(name, f"{complaint} and {restriction}", protects=True)
        else:
            self.warn(name, f"{complaint}, so it is ignored")

    def warn(self, name: str, complaint: str) -> None:
        message = f"The annotation {_full_name(name)} {complaint}"
        self._problems.append(IngressProblem(IngressReason.UNSUPPORTED_ANNOTATION, message))


def _full_name(name: str) -> str:
    return name if "/" in name else NGINX_PREFIX + name


def parse_options(ingress: Ingress) -> IngressOptions:
    """Return what the annotations of an Ingress ask for, and what is wrong with them."""
    options = IngressOptions()
    unread = _relevant(ingress.metadata.annotations)
    for name in protections.unenforceable(ingress.metadata.annotations):
        unread.pop(name, None)
        options.problems.append(_protection_problem(name, ingress.metadata.annotations))
    if not unread:
        return options
    reader = _Reader(unread, options.problems)
    _read_all(reader, options, ingress.metadata.namespace)
    for name in sorted(unread):
        if name.startswith(f"{NGINX_PREFIX}auth-tls-"):
            reader.reject(name, "is not supported", protects=True)
        else:
            reader.skip(name, unread[name], "is not supported")
    if options.passthrough and options.is_protected:
        complaint = "cannot be combined with authentication, source ranges or denied paths"
        reader.reject("ssl-passthrough", complaint, protects=True)
    if options.rule.HasField("maintenance") and (options.passthrough or options.canary):
        other = "canary" if options.canary else "ssl-passthrough"
        complaint = f"cannot be combined with {other}"
        reader.reject(gateway.MAINTENANCE_ANNOTATION, complaint, protects=not options.canary)
        options.rule.ClearField("maintenance")
    return options


def _protection_problem(name: str, annotations: Mapping[str, str]) -> IngressProblem:
    start = f"The annotation {name} may restrict access in a way that the gateway cannot enforce"
    if name in protections.listed(annotations, protections.UNPROTECTED_ANNOTATION):
        return IngressProblem(IngressReason.UNSUPPORTED_ANNOTATION, f"{start}, and is ignored")
    step = f"replace it, or name it in the annotation {protections.IGNORE_ANNOTATION}"
    return IngressProblem(IngressReason.FAILED_CLOSED, f"{start}, {FAILS_CLOSED}: {step}")


def parse_route_options(annotations: Mapping[str, str]) -> IngressOptions:
    """Return the `rule` and the `problems` that follow from the annotations of an HTTPRoute."""
    options = IngressOptions()
    _read_route_options(_Reader(_relevant(annotations), options.problems), options.rule)
    return options


def _relevant(annotations: Mapping[str, str]) -> dict[str, str]:
    return {
        name: annotations[name]
        for name in annotations
        if name.startswith(NGINX_PREFIX) or name in _OWN_ANNOTATIONS
    }


def known_annotations() -> list[str]:
    """Return the annotations that `parse_options` interprets, for the reference."""
    reader = _Reader({}, [])
    _read_all(reader, IngressOptions(), "")
    return sorted(map(_full_name, {*reader.asked, *directives.ANNOTATIONS}))


def _read_all(reader: _Reader, options: IngressOptions, namespace: str) -> None:
    """Ask the reader for every supported annotation, whichever others are set."""
    _read_route_options(reader, options.rule)
    _read_sources(reader, options.rule)
    _read_basic_authentication(reader, options, namespace)
    _read_external_authentication(reader, options)
    _read_client_certificates(reader, options, namespace)
    _read_redirects(reader, options)
    _read_proxying(reader, options)
    _read_buffering(reader, options)
    _read_snippets(reader, options)
    _read_rate_limit(reader, options.rule)
    _read_cors(reader, options.rule)
    _read_affinity(reader, options.rule)
    options.canary = _read_canary(reader)
    options.shared_with = frozenset(
        reader.read(SHARE_ANNOTATION, values.list_of(values.namespace)) or ()
    )


def _read_route_options(reader: _Reader, rule: routing.RouteRule) -> None:
    rule.compresses = bool(reader.read(gateway.COMPRESSION_ANNOTATION, values.boolean))
    buffering = reader.read("proxy-request-buffering", values.one_of("on", "off"))
    rule.streams_requests = buffering == "off"
    exempt = reader.read(gateway.MAINTENANCE_ALLOW_ANNOTATION, _ranges)
    if reader.read(gateway.MAINTENANCE_ANNOTATION, values.boolean):
        rule.maintenance.CopyFrom(routing.Maintenance(exempt_sources=exempt))


def _snippet_restriction(name: str, value: str) -> str:
    """Return why an annotation is a snippet that may restrict access, or "" if it is not one."""
    if name.removeprefix(NGINX_PREFIX) not in directives.ANNOTATIONS:
        return ""
    if len(value) > directives.CHARACTERS_MAX:
        return "is too long to be checked for access restrictions"
    directive = directives.access_directive(value)
    return f'restricts access with "{directive}"' if directive else ""


def _read_snippet(reader: _Reader, name: str, rule: routing.RouteRule) -> directives.SnippetEffects:
    text = reader.read(name, str) or ""
    try:
        effects = directives.translate(text, is_server=name == "server-snippet")
        if effects.allowed_sources and rule.allowed_sources:
            raise values.AnnotationValueError("has a second list of allowed clients")
    except values.AnnotationValueError as error:
        reader.skip(name, text, str(error))
        return directives.SnippetEffects()
    rule.allowed_sources.extend(effects.allowed_sources)
    rule.denied_sources.extend(effects.denied_sources)
    if effects.request_headers.ListFields():
        rule.request_headers.MergeFrom(effects.request_headers)
    if effects.response_headers.ListFields():
        rule.response_headers.MergeFrom(effects.response_headers)
    return effects


def _read_snippets(reader: _Reader, options: IngressOptions) -> None:
    """Read the snippets, after the annotations whose headers and ranges they add to."""
    rule = options.rule
    server = _read_snippet(reader, "server-snippet", rule)
    location = _read_snippet(reader, "configuration-snippet", rule)
    options.host_responses, options.path_responses = server.responses, location.responses
    is_replaced = "authorization" in rule.external_authentication.response_headers
    if options.auth_secret and not (location.forwards_authorization or is_replaced):
        rule.request_headers.remove.append("authorization")  # The password is for the gateway.
    directives.replace_removed(rule.request_headers)
    directives.replace_removed(rule.response_headers)


def _read_buffering(reader: _Reader, options: IngressOptions) -> None:
    size = reader.read("proxy-buffer-size", values.size_bytes) or 0
    default, *_, largest = HEADER_SIZES_BYTES
    if size > default:
        options.header_bytes = next((n for n in HEADER_SIZES_BYTES if n >= size), largest)
    if size > largest:
        reader.warn("proxy-buffer-size", f"is limited to {largest >> 10}k")
    # These tune nginx's buffers. The gateway's have fixed sizes, and it streams every response.
    for name in ("client-body-buffer-size", "proxy-busy-buffers-size", "proxy-max-temp-file-size"):
        reader.read(name, values.size_bytes)
    reader.read("proxy-buffers-number", _count)
    reader.read("proxy-buffering", values.one_of("on", "off"))


def _read_sources(reader: _Reader, rule: routing.RouteRule) -> None:
    allowed = reader.read("allowlist-source-range", _ranges, protects=True)
    allowed_by_alias = reader.read("whitelist-source-range", _ranges, protects=True)
    rule.allowed_sources.extend(allowed or allowed_by_alias or ())
    rule.denied_sources.extend(reader.read("denylist-source-range", _ranges, protects=True) or ())


def _own_secret(namespace: str) -> Callable[[str], str]:
    def parse(value: str) -> str:
        name = value.removeprefix(f"{namespace}/")
        if names.subdomain(name):
            raise values.AnnotationValueError("must name a Secret in the Ingress's own namespace")
        return name

    return parse


def _read_client_certificates(reader: _Reader, options: IngressOptions, namespace: str) -> None:
    has_secret = reader.has("auth-tls-secret")
    restrictions = list(filter(reader.has, ("auth-tls-verify-client", "auth-tls-match-cn")))
    secret = reader.read("auth-tls-secret", _own_secret(namespace), protects=True)
    modes = values.one_of("on", "off", "optional", "optional_no_ca")
    mode = reader.read("auth-tls-verify-client", modes, protects=True) or "on"
    depth = reader.read("auth-tls-verify-depth", values.integer(0, 100), protects=True)
    subject = reader.read("auth-tls-match-cn", values.regular_expression, protects=True)
    error_url = reader.read("auth-tls-error-page", values.fixed_url)
    passes = reader.read("auth-tls-pass-certificate-to-upstream", values.boolean)
    if mode == "off":
        return
    if not has_secret:
        for name in restrictions:
            reader.reject(name, "needs the annotation auth-tls-secret", protects=True)
        return
    options.client_ca_secret, regex = secret or "", routing.ValueMatch.REGULAR_EXPRESSION
    options.client_policy = routing.ClientAuthentication(
        accepts_missing=mode != "on",
        accepts_invalid=mode == "optional_no_ca",
        intermediates_max=1 if depth is None else depth,
        subject=routing.ValueMatch(type=regex, value=subject) if subject else None,
        error_url=error_url or "",
        passes_certificate=bool(passes),
    )


def _read_basic_authentication(reader: _Reader, options: IngressOptions, namespace: str) -> None:
    for name, required in (("auth-type", "auth-secret"), ("auth-secret", "auth-type")):
        if reader.has(name) and not reader.has(required):
            reader.reject(name, f"needs the annotation {required}", protects=True)
    reader.read("auth-type", values.one_of("basic"), protects=True)
    secret = reader.read("auth-secret", _own_secret(namespace), protects=True)
    layout = reader.read("auth-secret-type", values.one_of("auth-file", "auth-map"), protects=True)
    realm = reader.read("auth-realm", values.realm)
    if secret:
        options.auth_secret = AuthSecret(secret, layout == "auth-map")
        options.rule.basic_authentication.realm = realm or ""


def _read_external_authentication(reader: _Reader, options: IngressOptions) -> None:
    options.auth_url = reader.read("auth-url", values.auth_url, protects=True)
    sign_in_url = reader.read("auth-signin", values.sign_in_url, protects=True)
    # A backend trusts these headers, and clients could set them if the list were ignored.
    headers = reader.read("auth-response-headers", _tokens, protects=True)
    always_sets_cookies = reader.read("auth-always-set-cookie", values.boolean)
    if options.auth_url:
        authentication = options.rule.external_authentication
        authentication.path = options.auth_url.path
        authentication.always_sets_cookies = bool(always_sets_cookies)
        authentication.sign_in_url = sign_in_url or ""
        authentication.response_headers.extend(name.lower() for name in headers or ())


def _read_redirects(reader: _Reader, options: IngressOptions) -> None:
    options.ssl_redirect = reader.read("ssl-redirect", values.boolean) is not False
    options.rule.redirect_to_https = bool(reader.read("force-ssl-redirect", values.boolean))
    options.redirects_www = bool(reader.read("from-to-www-redirect", values.boolean))
    options.app_root = reader.read("app-root", values.path) or ""
    if options.app_root == "/":
        reader.reject("app-root", 'would redirect "/" to itself')
        options.app_root = ""
    # If both are set, the temporal one wins.
    for name, default, highest in (("permanent", 301, 308), ("temporal", 302, 307)):
        redirect = reader.read(f"{name}-redirect", values.redirect)
        status = reader.read(f"{name}-redirect-code", values.integer(300, highest))
        if redirect is not None:
            redirect.status = status or default
            options.rule.redirect.CopyFrom(redirect)


def _rewrite_target(value: str) -> routing.PathChange | routing.RequestRedirect:
    if values.is_url(value):
        return values.redirect_target(value, _FOUND)
    return values.rewrite_target(value)


def _read_proxying(reader: _Reader, options: IngressOptions) -> None:
    rule = options.rule
    options.use_regex = bool(reader.read("use-regex", values.boolean))
    has_target = reader.has("rewrite-target")
    target = reader.read("rewrite-target", _rewrite_target)
    if isinstance(target, routing.PathChange):
        rule.rewrite.path.CopyFrom(target)
    elif has_target:
        options.use_regex = True  # the paths must still match what they protect
        if target is not None and not rule.HasField("redirect"):
            rule.redirect.CopyFrom(target)
    if hostname := reader.read("upstream-vhost", values.host_header):
        rule.rewrite.hostname = hostname
    if prefix := reader.read("x-forwarded-prefix", values.path):
        rule.request_headers.set.add(name="x-forwarded-prefix", value=prefix)
    rule.body_bytes_max = reader.read("proxy-body-size", values.size_bytes) or 0
    # One timer covers both directions, so the longer limit applies.
    read_s = reader.read("proxy-read-timeout", _timeout_s)
    send_s = reader.read("proxy-send-timeout", _timeout_s)
    if read_s or send_s:
        rule.timeout_ms = 1000 * max(read_s or _TIMEOUT_DEFAULT_S, send_s or 0)
    options.passthrough = bool(reader.read("ssl-passthrough", values.boolean))
    protocol = reader.read("backend-protocol", values.one_of(*_PROTOCOLS))
    if options.passthrough and protocol != "GRPCS":
        protocol = "HTTPS"
    options.protocol = _PROTOCOLS[protocol] if protocol else None
    options.sends_server_name = bool(reader.read(gateway.SERVER_NAME_ANNOTATION, values.boolean))
    options.challenge_service = reader.read(gateway.CHALLENGE_ANNOTATION, values.service) or ""


def _read_rate_limit(reader: _Reader, rule: routing.RouteRule) -> None:
    multiplier = reader.read("limit-burst-multiplier", values.integer(1, 1000)) or 5
    exempt = reader.read("limit-allowlist", _ranges)
    exempt_by_alias = reader.read("limit-whitelist", _ranges)
    limits = [
        (count / period_s, count * multiplier)
        for name, period_s in (("limit-rps", 1), ("limit-rpm", 60))
        if (count := reader.read(name, _count))
    ]
    if limits:  # there is one bucket, so the lower rate applies
        rule.rate_limit.requests_per_second, rule.rate_limit.burst = min(limits)
        rule.rate_limit.exempt_sources.extend(exempt or exempt_by_alias or ())


def _read_cors(reader: _Reader, rule: routing.RouteRule) -> None:
    # An invalid restriction must not fall back to a default that allows more.
    default_origins = [] if reader.has("cors-allow-origin") else ["*"]
    default_credentials = not reader.has("cors-allow-credentials")
    origins = reader.read("cors-allow-origin", values.list_of(values.origin)) or default_origins
    credentials = reader.read("cors-allow-credentials", values.boolean) or default_credentials
    max_age_s = reader.read("cors-max-age", _age_s)
    policy = routing.CorsPolicy(
        allow_origins=[origin.lower() for origin in origins],
        allow_methods=reader.read("cors-allow-methods", _tokens) or _CORS_METHODS,
        allow_headers=reader.read("cors-allow-headers", _tokens) or _CORS_HEADERS,
        expose_headers=reader.read("cors-expose-headers", _tokens),
        # ingress-nginx responds with a literal "*", for which browsers refuse credentials. The
        # gateway would echo the origin, and so let every site send them.
        allow_credentials=credentials and "*" not in origins,
        max_age_s=_CORS_MAX_AGE_S if max_age_s is None else max_age_s,
    )
    if reader.read("enable-cors", values.boolean) and origins:
        rule.cors.CopyFrom(policy)


def _read_affinity(reader: _Reader, rule: routing.RouteRule) -> None:
    max_age_s = reader.read("session-cookie-max-age", _age_s)
    expires_s = reader.read("session-cookie-expires", _age_s)
    affinity = routing.CookieAffinity(
        name=reader.read("session-cookie-name", values.token) or "INGRESSCOOKIE",
        path=reader.read("session-cookie-path", values.path) or "",
        max_age_s=max_age_s or expires_s or 0,
    )
    reader.read("affinity-mode", values.one_of("persistent"))  # the gateway never rebalances
    if reader.read("affinity", values.one_of("cookie")):
        rule.affinity.CopyFrom(affinity)


def _read_canary(reader: _Reader) -> CanaryPolicy | None:
    total = max(reader.read("canary-weight-total", _count) or 0, _CANARY_TOTAL_MIN)
    weight = reader.read("canary-weight", values.integer(0, total)) or 0
    header = (reader.read("canary-by-header", values.token) or "").lower()
    value = reader.read("canary-by-header-value", values.text)
    pattern = reader.read("canary-by-header-pattern", values.regular_expression)
    cookie = reader.read("canary-by-cookie", values.token)
    if not reader.read("canary", values.boolean):
        return None
    exact, regex = routing.ValueMatch.EXACT, routing.ValueMatch.REGULAR_EXPRESSION
    keywords = (("always", 1), ("never", 0))
    overrides = []
    if header:
        match_type = regex if pattern and not value else exact
        custom = value or pattern
        for text, backend in ((custom, 1),) if custom else keywords:
            overrides.append(routing.BackendOverride(backend=backend))
            overrides[-1].match.headers.add(type=match_type, name=header, value=text)
    if cookie:
        for text, backend in keywords:
            overrides.append(routing.BackendOverride(backend=backend))
            overrides[-1].match.cookies.add(type=exact, name=cookie, value=text)
    return CanaryPolicy(weight, total, overrides)
