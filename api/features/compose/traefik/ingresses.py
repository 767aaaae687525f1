"""Create the Ingresses for the routes of a project's services, and all that they refer to.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable, Mapping

from holdfast.api.features.compose import extension, names
from holdfast.api.features.compose.context import ComposeConversion, Tree, compact
from holdfast.api.features.compose.traefik import proxy
from holdfast.api.features.compose.traefik.routes import LabelRoute, RouterReader
from holdfast.api.features.compose.traefik.rules import RuleMatch
from holdfast.api.features.gateway import gateway, policies
from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.api.features.releases import objects


def convert(conversion: ComposeConversion) -> None:
    """Add the objects for the converted services, and warn about those that get no routes."""
    project = conversion.project
    labels = {name: proxy.labels_of(service) for name, service in project.services.items()}
    merged = {key: value for own in labels.values() for key, value in own.items()}
    if not merged:
        return
    traefik = proxy.find(conversion)
    defined = proxy.sections(merged, "http.middlewares") | traefik.file_middlewares()
    # One regular expression changes how the gateway orders the other paths of its host.
    uses_regex = any(
        ".stripprefix." in key or ".addprefix." in key for key in (*merged, *traefik.dynamic)
    )
    for name in conversion.services:
        if not labels[name] or not traefik.exposes(labels[name]):
            continue
        own = proxy.sections(labels[name], "http.middlewares")
        reader = RouterReader(conversion, name, traefik, defined | own)
        try:
            routes = reader.read(labels[name])
        except ValueError as error:
            _report_no_routes(conversion, name, str(error))
            continue
        for match, route in _with_stripped_prefixes(routes).items():
            _add_ingress(conversion, name, match, route, uses_regex=uses_regex)
        if routes:
            _add_backend(conversion, name, routes.values())


def _report_no_routes(conversion: ComposeConversion, service: str, cause: str) -> None:
    """Warn, or refuse a release that would succeed and take a served site off the network."""
    key, has_ingresses = f"services.{service}.labels", conversion.options.compression
    hosts = extension.settings_of(conversion.project.services[service]).hosts
    if has_ingresses.get(names.label_value(service)) and not hosts:
        conversion.refuse(
            key,
            f"the service would lose its routes, because {cause}. To close them, set"
            " traefik.enable=false. To serve everybody, use x-holdfast.hosts",
        )
    else:
        conversion.warn(key, f"the service gets no routes, because {cause}")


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


def _add_ingress(
    conversion: ComposeConversion,
    service: str,
    match: RuleMatch,
    route: LabelRoute,
    *,
    uses_regex: bool,
) -> None:
    """Add the Ingress of a match. Its name is stable, so a change updates it in place."""
    origin, handling = f"services.{service}.labels", route.handling
    name = names.object_name(service, names.digest(repr(tuple(match))))
    path, options = _regex_path(match, route) if uses_regex else (match.path, {})
    options |= _options(route)
    if handling.users:
        users = base64.b64encode("\n".join(handling.users).encode()).decode()
        conversion.add(origin, "Secret", name, {"data": {"auth": users}}, service)
        options |= {"auth-type": "basic", "auth-secret": name}
    annotations = {NGINX_PREFIX + key: value for key, value in compact(options).items()}
    if compression := _compression(conversion, service, name):
        annotations[gateway.COMPRESSION_ANNOTATION] = compression
    backend = {"name": _backend_name(service), "port": {"number": route.backend.port}}
    entry = {
        "path": path,
        "pathType": "Exact" if match.is_exact else "ImplementationSpecific",
        "backend": {"service": backend},
    }
    rule = compact({"host": match.host, "http": {"paths": [entry]}})
    spec: Tree = {"ingressClassName": "holdfast", "rules": [rule]}
    if route.issuer is not None and match.host:
        spec["tls"] = [{"hosts": [match.host]}]
        if route.issuer and "." in match.host and not match.host.endswith(".localhost"):
            annotations[gateway.ISSUER_ANNOTATION] = route.issuer
            secret = names.object_name("tls", match.host, names.digest(match.host))
            spec["tls"][0]["secretName"] = secret
    ingress = conversion.add(origin, "Ingress", name, {"spec": spec}, service)
    ingress["metadata"]["annotations"] = annotations


def _compression(conversion: ComposeConversion, service: str, ingress: str) -> str:
    """Return an Ingress's live value. A new one compresses if all others of its service do."""
    live = conversion.options.compression.get(names.label_value(service), {})
    return live.get(ingress, next((value for value in live.values() if value != "true"), "true"))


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


def _backend_name(service: str) -> str:
    return names.object_name(service, "routes")


def _add_backend(conversion: ComposeConversion, service: str, routes: Iterable[LabelRoute]) -> None:
    """Add a Service with only the healthy pods, and let the gateways through to its ports."""
    origin, name = f"services.{service}.labels", _backend_name(service)
    selector, ports = conversion.selector(service), sorted({route.backend.port for route in routes})
    spec = {"selector": selector, "ports": [{"name": f"tcp-{n}", "port": n} for n in ports]}
    conversion.add(origin, "Service", name, {"spec": spec}, service)
    project = conversion.project
    workload = conversion.objects.get(("Deployment", names.object_name(project.pod_of(service))))
    # Like the move of its variables, this waits for a release that replaces the pods anyway.
    for container in objects.containers_of(workload):
        if (
            container["name"] == names.object_name(service)
            and service in conversion.options.secret_variables
        ):
            probe = {"tcpSocket": {"port": ports[0]}, "periodSeconds": 1}
            container.setdefault("readinessProbe", probe)
    if "networks" in project.services[project.pod_of(service)]:  # Others must not become isolated.
        policy = policies.admitting(selector, ports)
        conversion.add(origin, "NetworkPolicy", name, {"spec": policy}, service)
