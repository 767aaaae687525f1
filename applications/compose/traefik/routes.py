"""Translate the routers and middlewares of one service into routes, each for one host and path.

Traefik has separate routers for HTTP and HTTPS, and an Ingress serves both, so such pairs merge.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.applications.compose import short_forms
from holdfast.applications.compose.reading import ProjectReading
from holdfast.applications.compose.traefik import hardening, proxy, rules
from holdfast.applications.compose.traefik.proxy import Settings, TraefikProxy
from holdfast.applications.compose.traefik.rules import RuleMatch

DEFAULT_PORT = 80
_HONORED = re.compile(
    r"enable|(docker|swarm)\.network|http\.middlewares\..*"
    r"|http\.routers\.[^.]+\.(rule|entrypoints|middlewares|service|tls|tls\.certresolver)"
    r"|http\.services\.[^.]+\.loadbalancer\.(server\.(port|scheme)|sticky\.cookie(\.name)?)"
)
_VERSION_1 = {
    "port": "http.services.backend.loadbalancer.server.port",
    "protocol": "http.services.backend.loadbalancer.server.scheme",
    "frontend.entrypoints": "http.routers.frontend.entrypoints",
    "frontend.priority": "http.routers.frontend.priority",
    "frontend.rule": "http.routers.frontend.rule",
}

MIDDLEWARES_MAX = 64
"""The limit on a router's middlewares with chains expanded, which also ends a cycle."""
_DISPENSABLE = (
    "buffering",
    "circuitbreaker",
    "compress",
    "contenttype",
    "errors",
    "headers",
    "inflightreq",
    "retry",
)
"""The types without which the same clients still reach the same pages. See also `hardening`."""
_INDISPENSABLE = {
    "headers.accesscontrolalloworiginlist": "let the service send the headers of CORS",
    "headers.accesscontrolalloworiginlistregex": "let the service send the headers of CORS",
    "headers.allowedhosts": "name the hosts in the router's rule",
    "inflightreq.amount": "limit the requests with rateLimit",
}
"""The options of those types that a site cannot do without, and what to do instead."""


class RequestHandling(NamedTuple):
    """The combined effect of a router's middlewares."""

    redirects_to_https: bool = False
    stripped_prefixes: tuple[str, ...] = ()
    added_prefix: str = ""
    users: tuple[str, ...] = ()
    """The lines of an htpasswd file, if clients must log in."""
    source_ranges: tuple[str, ...] = ()
    annotations: tuple[tuple[str, str], ...] = ()
    """The result of `hardening.with_middleware`."""

    @property
    def protection(self) -> tuple[str, ...]:
        """Return all that restricts who may send requests."""
        return self.users + self.source_ranges


def translate_middlewares(
    references: Sequence[str], defined: Mapping[str, Settings], skip: Callable[[str, str], None]
) -> RequestHandling:
    """Return the effect of the middlewares with these names. Raises ValueError.

    `skip` gets the middleware and the name of each option that is not a part of that effect.
    """
    handling = RequestHandling()
    for name, options in dict(_expand(references, defined)).items():
        annotations = hardening.with_middleware(dict(handling.annotations), options)
        handling = handling._replace(annotations=tuple(sorted(annotations.items())))
        for option, value in options.items():
            if hardening.TRANSLATED.fullmatch(option):
                continue
            kind = option.partition(".")[0]
            # A backend may trust a request header that Traefik overwrites or removes.
            sets_header = "customrequestheaders" in option and "x-forwarded-" not in option
            if option == "headers.sslredirect" and proxy.is_true(value):
                handling = handling._replace(redirects_to_https=True)
            elif kind in _DISPENSABLE and not sets_header:
                skip(name, option)
            elif changed := _apply(handling, option, tuple(proxy.items(value))):
                handling = changed
            else:
                raise ValueError(f'{option} of the middleware "{name}" cannot be translated')
    return handling


def _expand(
    references: Sequence[str], defined: Mapping[str, Settings]
) -> Iterator[tuple[str, Settings]]:
    pending = list(references)
    for _ in range(MIDDLEWARES_MAX + 1):
        if not pending:
            return
        name = proxy.local_name(pending.pop(0))
        if name not in defined:
            raise ValueError(f'no label or file of this project defines the middleware "{name}"')
        options = defined[name]
        if "chain.middlewares" in options:
            pending[:0] = proxy.items(options["chain.middlewares"])
        elif proxy.below(options, "basicauth") and "basicauth.users" not in options:
            raise ValueError(f'the middleware "{name}" needs its users in basicauth.users')
        else:
            yield name, options
    raise ValueError(f"it has more than {MIDDLEWARES_MAX} middlewares")


def _apply(
    handling: RequestHandling, option: str, values: tuple[str, ...]
) -> RequestHandling | None:
    """Return the handling with one more option, or None if an Ingress cannot express that."""
    rewrites = handling.stripped_prefixes or handling.added_prefix
    match option if values else "":
        case "redirectscheme.scheme" if values == ("https",):
            return handling._replace(redirects_to_https=True)
        case "stripprefix.prefixes" if not rewrites and len(values) <= MIDDLEWARES_MAX:
            return handling._replace(stripped_prefixes=tuple(map(rules.literal_path, values)))
        case "addprefix.prefix":
            prefix = rules.literal_path(values[0]).rstrip("/")
            return handling._replace(added_prefix=prefix + handling.added_prefix)
        case "basicauth.users" if not handling.users:
            return handling._replace(users=values)
        case "ipallowlist.sourcerange" | "ipwhitelist.sourcerange" if not handling.source_ranges:
            ranges = (ipaddress.ip_network(value, strict=False) for value in values)
            return handling._replace(source_ranges=tuple(map(str, ranges)))
        case (
            "redirectscheme.permanent"
            | "redirectscheme.port"
            | "stripprefix.forceslash"
            | "basicauth.realm"
            | "basicauth.removeheader"
        ):
            return handling
    return None


class LabelBackend(NamedTuple):
    """How a service is reached."""

    port: int
    scheme: str
    cookie: str
    """The name of the cookie that keeps a client with one pod, or ""."""


class LabelRoute(NamedTuple):
    """What happens to the requests of a match."""

    backend: LabelBackend
    handling: RequestHandling
    issuer: str | None
    """None without TLS, and "" for a self-signed certificate."""


@dataclass(frozen=True, slots=True)
class RouterReader:
    """Reads the routers of the service `name`."""

    reading: ProjectReading
    name: str
    traefik: TraefikProxy
    defined: Mapping[str, Settings]
    """The middlewares of all services, and of Traefik's files."""

    def warn(self, reason: str) -> None:
        """Record that a label is not honored as written."""
        self.reading.warn(f"services.{self.name}.labels", reason)

    def refuse(self, reason: str) -> None:
        """Record that a label must change, and how."""
        self.reading.refuse(f"services.{self.name}.labels", reason)

    def _skip(self, middleware: str, option: str) -> None:
        subject = f'{option} of the middleware "{middleware}"'
        if advice := _INDISPENSABLE.get(option):
            self.refuse(f"{subject} would have no effect; remove it, and {advice}")
        elif option.partition(".")[0] == "compress":
            self.warn(f"{subject} is ignored: {COMPRESSION_ANNOTATION} decides that")
        else:
            self.warn(f"{subject} is ignored")

    def read(self, labels: Settings) -> dict[RuleMatch, LabelRoute]:
        """Return the service's routes. Raises ValueError."""
        if any(key.startswith(("tcp.routers.", "udp.routers.")) for key in labels):
            self.refuse("its TCP and UDP routers would not be served; publish them with ports")
        if self.traefik.doubt:
            raise ValueError(f"its protection is unknown: {self.traefik.doubt}")
        labels = _from_version_1(labels)
        routers = proxy.sections(labels, "http.routers")
        if not routers:
            raise ValueError("it has no HTTP router")
        candidates: dict[RuleMatch, set[LabelRoute]] = {}
        for name, router in routers.items():
            try:
                variants = set(self._variants(router, labels))
                if variants:
                    for match in rules.parse(router.get("rule", "")):
                        candidates.setdefault(match, set()).update(variants)
            except ValueError as error:
                raise ValueError(f'the router "{name}" cannot be served: {error}') from None
        if len(candidates) > rules.MATCHES_MAX:
            raise ValueError(f"its routers have more than {rules.MATCHES_MAX} hosts and paths")
        routes = {
            match: route for match in sorted(candidates) if (route := _merge(candidates[match]))
        }
        self._check_bypasses(labels, routes)
        for key in labels:
            if not _HONORED.fullmatch(key):
                self.warn(f"traefik.{key} is ignored")
        return routes

    def _check_bypasses(self, labels: Settings, routes: Mapping[RuleMatch, LabelRoute]) -> None:
        """Raise ValueError if a route may serve a request that Traefik gives to a stricter one."""
        routers = proxy.sections(labels, "http.routers")
        is_ordered = any("priority" in router for router in routers.values())
        is_ordered |= len({bool(match.host) for match in routes}) > 1
        if is_ordered and len({route.handling.protection for route in routes.values()}) > 1:
            raise ValueError("the order of its routers decides which requests are restricted")
        for name, router in self._foreign_routers(labels):
            if self._may_restrict(router, {match.host for match in routes}):
                raise ValueError(f'the router "{name}" may restrict a part of its requests')

    def _foreign_routers(self, labels: Settings) -> Iterator[tuple[str, Settings]]:
        """Yield the routers that may lead to this service, and that the gateway does not get."""
        for name, router in proxy.sections(self.traefik.dynamic, "http.routers").items():
            references = ",".join(proxy.in_file(router.get("middlewares", "")))
            if not router.get("service", "").endswith("@internal"):
                yield name, router | {"middlewares": references}
        own = proxy.sections(labels, "http.services") or self._implicit_names
        for other, service in self.reading.project.services.items():
            for name, router in proxy.sections(proxy.labels_of(service), "http.routers").items():
                if other != self.name and proxy.local_name(router.get("service", "")) in own:
                    yield name, router

    def _may_restrict(self, router: Settings, hosts: set[str]) -> bool:
        """Return whether a router may keep some clients from a path of one of these hosts."""
        with contextlib.suppress(ValueError):
            matched = {match.host for match in rules.parse(router.get("rule", ""))}
            if "" not in matched | hosts and matched.isdisjoint(hosts):
                return False
        with contextlib.suppress(ValueError):
            references = proxy.items(router.get("middlewares", ""))
            handling = translate_middlewares(references, self.defined, lambda *_: None)
            return bool(handling.protection or router.get("tls.options", "default") != "default")
        return True

    @property
    def _implicit_names(self) -> tuple[str, str]:
        """The names that Traefik has for a service whose labels define none."""
        return self.name.lower(), f"{self.name}-{self.reading.project.name}".lower()

    def _variants(self, router: Settings, labels: Settings) -> Iterator[LabelRoute]:
        """Yield a router's route on each of its public entry points."""
        if router.get("service", "").endswith("@internal"):
            self.warn(f"the gateway has no {router['service']}")
            return
        declared = proxy.sections(self.traefik.settings, "entrypoints")
        defaults = [name for name in declared if proxy.is_true(declared[name].get("asdefault", ""))]
        named = (
            proxy.items(router.get("entrypoints", "").lower()) or defaults or [*declared] or ["web"]
        )
        if not any(map(self.traefik.is_public, named)):
            raise ValueError(f'the gateway is public, and the entry point "{named[0]}" may not be')
        for name in filter(self.traefik.is_public, named):
            inherited = proxy.below(declared.get(name, {}), "http")
            references = f"{inherited.get('middlewares', '')},{router.get('middlewares', '')}"
            handling = translate_middlewares(proxy.items(references), self.defined, self._skip)
            if proxy.below(inherited, "redirections"):
                handling = handling._replace(redirects_to_https=True)
            if name not in declared and name not in ("web", "http"):
                inherited["tls"] = "true"
            issuer = self._issuer({**inherited, **router})
            yield LabelRoute(self._backend(router, labels), handling, issuer)

    def _issuer(self, router: Settings) -> str | None:
        tls = proxy.below(router, "tls")
        if tls.get("options", "default") != "default":
            raise ValueError("its tls.options may require client certificates")
        if not (resolver := tls.get("certresolver", "").lower()):
            return "" if tls or proxy.is_true(router.get("tls", "")) else None
        acme = proxy.below(self.traefik.settings, f"certificatesresolvers.{resolver}.acme")
        server = acme.get("caserver", ".api.letsencrypt.org/")
        uses_dns = any(key.startswith("dnschallenge") for key in acme)
        is_known = acme or re.fullmatch(r"le|lets-?encrypt.*", resolver)
        if is_known and not uses_dns and ".api.letsencrypt.org/" in server:
            return "letsencrypt-staging" if "staging" in server + resolver else "letsencrypt"
        # On a developer's machine, where `up` runs, Traefik falls back to such a certificate too.
        report = self.refuse if self.reading.options.rolls_back else self.warn
        report(
            f'"{resolver}" may not be Let\'s Encrypt over HTTP, so the certificate would be'
            " self-signed; write certresolver=letsencrypt, or only tls=true to accept that"
        )
        return ""

    def _backend(self, router: Settings, labels: Settings) -> LabelBackend:
        services = proxy.sections(labels, "http.services")
        wanted = proxy.local_name(router.get("service", ""))
        is_known = wanted in (services or self._implicit_names) if wanted else len(services) <= 1
        if not is_known:
            raise ValueError("it must name one of the services that the same labels define")
        options = services.get(wanted) or next(iter(services.values()), {})
        if "loadbalancer.server.url" in options:
            raise ValueError("its service has a URL instead of a port")
        port = short_forms.port_range(options.get("loadbalancer.server.port", "0"))[0]
        is_sticky = proxy.is_true(options.get("loadbalancer.sticky.cookie", ""))
        return LabelBackend(
            port or self._lowest_port(),
            options.get("loadbalancer.server.scheme", "http"),
            options.get("loadbalancer.sticky.cookie.name", "route" if is_sticky else ""),
        )

    def _lowest_port(self) -> int:
        service = self.reading.project.services[self.name]
        ports: list[int] = [
            p["target"] for p in service.get("ports", ()) if p.get("protocol") != "udp"
        ]
        exposed = (entry.partition("/") for entry in service.get("expose", ()))
        ports += [short_forms.port_range(text)[0] for text, _, kind in exposed if kind != "udp"]
        if not ports:
            hint = "if the service listens on another one, add it to expose"
            self.warn(f"requests go to port {DEFAULT_PORT}; {hint}")
        return min(ports, default=DEFAULT_PORT)


def _merge(variants: set[LabelRoute]) -> LabelRoute | None:
    """Return the one route of a match, or None if its routers only redirect to HTTPS.

    Plain HTTP is served only if it is treated exactly like HTTPS, and is redirected otherwise.
    """
    secure = {route for route in variants if route.issuer is not None}
    plain = {route for route in variants - secure if not route.handling.redirects_to_https}
    if len(secure or plain) > 1:
        raise ValueError("two of its routers treat the same host and path differently")
    if not secure:
        return plain.pop() if plain else None
    (route,) = secure
    redirects = plain != {route._replace(issuer=None)}
    return route._replace(handling=route.handling._replace(redirects_to_https=redirects))


def _from_version_1(labels: Settings) -> Settings:
    """Return labels with the frontend of Traefik 1 written as a router."""
    if "frontend.rule" not in labels:
        return labels
    renamed = {_VERSION_1.get(key, key): value for key, value in labels.items()}
    for key in renamed:
        if "frontend" in key.split(".")[:2] and key != "frontend.passhostheader":
            raise ValueError(f"traefik.{key} cannot be translated; use the labels of Traefik 3")
    matchers = (part.partition(":") for part in labels["frontend.rule"].split(";") if part.strip())
    calls = (f"{name}(`{'`,`'.join(proxy.items(values))}`)" for name, _, values in matchers)
    return renamed | {_VERSION_1["frontend.rule"]: "&&".join(calls)}
