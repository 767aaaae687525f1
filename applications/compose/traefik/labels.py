"""Describe the routes in the labels of a project's services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.applications.compose.reading import ProjectReading, ServiceReading
from holdfast.applications.compose.traefik import proxy
from holdfast.applications.compose.traefik.routes import LabelRoute, RouterReader
from holdfast.applications.compose.traefik.rules import RuleMatch
from holdfast.applications.model import names


def describe(reading: ProjectReading, services: Sequence[ServiceReading]) -> None:
    """Add the routes of some services, and warn about those that get none."""
    project = reading.project
    labels = {name: proxy.labels_of(service) for name, service in project.services.items()}
    merged = {key: value for own in labels.values() for key, value in own.items()}
    traefik = proxy.find(reading)
    defined = proxy.sections(merged, "http.middlewares") | traefik.file_middlewares()
    # One regular expression changes how the gateway orders the other paths of its host.
    uses_regex = any(
        ".stripprefix." in key or ".addprefix." in key for key in (*merged, *traefik.dynamic)
    )
    for service in services:
        own = labels[service.name]
        if not own or not traefik.exposes(own):
            continue
        middlewares = defined | proxy.sections(own, "http.middlewares")
        try:
            routes = RouterReader(reading, service.name, traefik, middlewares).read(own)
        except ValueError as error:
            _report_no_routes(service, str(error))
            continue
        for match, route in _with_stripped_prefixes(routes).items():
            _add_route(service, match, route, uses_regex=uses_regex)


def _report_no_routes(service: ServiceReading, cause: str) -> None:
    """Warn, or refuse a release that would succeed and take a served site off the network."""
    previous = service.reading.options.previous
    is_served = previous is not None and any(
        each.name == service.name and (each.routes or each.http.hosts) for each in previous.services
    )
    if is_served and not service.spec.http.hosts:
        service.refuse(
            "labels",
            f"the service would lose its routes, because {cause}. To close them, set"
            " traefik.enable=false. To serve everybody, use x-holdfast.hosts",
        )
    else:
        service.warn("labels", f"the service gets no routes, because {cause}")


def _with_stripped_prefixes(routes: Mapping[RuleMatch, LabelRoute]) -> dict[RuleMatch, LabelRoute]:
    """Add a match for each prefix that is stripped from only some requests of a route."""
    expanded = dict(routes)
    for match, route in routes.items():
        for prefix in route.handling.stripped_prefixes:
            narrower = RuleMatch(match.host, prefix)
            covering = [
                other for other in routes if other.host == match.host and other.covers(narrower)
            ]
            if match == max(covering, default=None):
                expanded[narrower] = route
    return expanded


def _regex_path(match: RuleMatch, route: LabelRoute) -> tuple[str, dict[str, str]]:
    """Return a match as a regular expression, and the annotations that rewrite the path.

    The gateway tries longer expressions first, so empty groups pad them: a prefix grows by six
    characters, and an exact path by seven.
    """
    handling = route.handling
    prefix = next(filter(match.path.startswith, handling.stripped_prefixes), "").rstrip("/")
    rest = match.path.removeprefix(prefix)
    head = (prefix + "/" if rest.startswith("/") else prefix).replace(".", r"\.")
    tail = rest.removeprefix("/").replace(".", r"\.")
    if match.is_exact:
        pattern = f"{head}({tail})()()$"
    else:
        pattern = f"{head}({tail}.*)()" if rest else f"{head}/?(.*)"
    target = f"{handling.added_prefix}/$1" if prefix or handling.added_prefix else ""
    return pattern, {"use-regex": "true", "rewrite-target": target, "x-forwarded-prefix": prefix}


def _add_route(
    service: ServiceReading, match: RuleMatch, route: LabelRoute, *, uses_regex: bool
) -> None:
    """Add the route of a match. Its name is stable, so a change updates its Ingress in place."""
    path, options = _regex_path(match, route) if uses_regex else (match.path, {})
    options |= _options(route)
    added = service.spec.routes.add(
        name=names.object_name(service.name, names.digest(repr(tuple(match)))),
        host=match.host or None,
        path=path,
        pathType="Exact" if match.is_exact else "ImplementationSpecific",
        port=route.backend.port,
        issuer=route.issuer,
        annotations={NGINX_PREFIX + key: value for key, value in options.items() if value},
    )
    if users := route.handling.users:
        added.usersKey = f"users/{added.name}"
        service.values.files[added.usersKey] = "\n".join(users).encode()


def _options(route: LabelRoute) -> dict[str, str]:
    backend, handling = route.backend, route.handling
    return {
        **dict(handling.annotations),
        "force-ssl-redirect": "true" if handling.redirects_to_https else "",
        "ssl-redirect": "" if handling.redirects_to_https else "false",
        "allowlist-source-range": ",".join(handling.source_ranges),
        "backend-protocol": {"https": "HTTPS", "h2c": "GRPC"}.get(backend.scheme, ""),
        "affinity": backend.cookie and "cookie",
        "session-cookie-name": backend.cookie,
        "session-cookie-path": backend.cookie and "/",
    }
