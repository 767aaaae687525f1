"""Put a service that has hosts behind the gateway: its port, its readiness and its Ingresses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

import orjson

from holdfast.api import codec
from holdfast.api.core.v1.core_pb2 import Service
from holdfast.api.features.compose import extension, hosts, names, networks
from holdfast.api.features.compose.context import PodDraft, Tree
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.extension import NO_ISSUER
from holdfast.api.features.gateway import exposure, gateway, policies
from holdfast.api.features.releases import objects
from holdfast.api.objects import first_request
from holdfast.api.objects.first_request import FIRST_REQUEST

DEFAULT_PORT = 8080
"""The port of a service for which nothing names one. The program finds it in PORT."""
_USUAL_PORTS = (exposure.HTTP_PORT, 8080, 8000, 3000, 5000)
_EXPOSE = re.compile(r"(?:.*#\(nop\) +)?EXPOSE (.*)")


def exposed_port(config: bytes) -> int | None:
    """Return the HTTP port in an image's configuration, or None if that names no single one.

    The last EXPOSE instruction is the user's own, whereas the earlier ones may be a base image's.
    """
    image = orjson.loads(config)
    settings = image.get("config") or {}
    exposed = {text.removesuffix("/tcp") for text in settings.get("ExposedPorts") or ()}
    exposed = set(filter(str.isdecimal, exposed))
    variables = dict(entry.partition("=")[::2] for entry in settings.get("Env") or ())
    if parse_port(variables.get("PORT")) and (not exposed or variables["PORT"] in exposed):
        return int(variables["PORT"])
    own: set[str] = set()
    for entry in reversed(image.get("history") or ()):
        if match := _EXPOSE.match(entry.get("created_by", "")):
            own |= exposed.intersection(re.findall("[0-9]+", match[1]))
        elif own:
            break
    return _http_port([*map(int, own or exposed)])


def declared_volumes(config: bytes) -> list[str]:
    """Return the paths of the VOLUME instructions in an image's configuration."""
    return sorted((orjson.loads(config).get("config") or {}).get("Volumes") or ())


def parse_port(text: str | None) -> int | None:
    """Return the port that a variable names, or None."""
    return (
        int(text) if text and re.fullmatch("[0-9]{1,5}", text) and 0 < int(text) < 65536 else None
    )


def take_port(pod: PodDraft) -> int | None:
    """Return the port that the gateway serves, which is then no longer published, or None."""
    settings, service = extension.settings_of(pod.service), pod.service
    if not settings.hosts:
        return None
    options, declared = pod.conversion.options, [*map(int, networks.tcp_ports(service))]
    port = settings.port or parse_port(service.get("environment", {}).get("PORT"))
    port = port or _http_port(declared)
    if port is None and declared:
        key = f"{pod.conversion.project.source}: services.{pod.name}.x-holdfast.port"
        raise invalid(key, f"it must name one of the ports {', '.join(map(str, declared))}")
    build = options.builds.get(pod.name)
    port = (
        port or (build and build.port) or options.ports.get(pod.container["name"]) or DEFAULT_PORT
    )
    pod.service = {key: value for key, value in service.items() if key != "ports"}
    served = {"target": port, "protocol": "tcp"}.items()
    if others := [each for each in service.get("ports", ()) if not served <= each.items()]:
        pod.service["ports"] = others
    return port


def convert(pod: PodDraft, port: int) -> None:
    """Add the objects of a service with hosts, and the fields of its pod."""
    container, site = pod.container, pod.conversion.options.site
    container["ports"] = [
        {"name": names.HTTP_PORT_NAME, "containerPort": port},
        *container.get("ports", ()),
    ]
    variables = pod.service.get("environment", {})
    if not (site.sets_port if site else variables.get("PORT") is not None):
        container["env"] = [*container.get("env", ()), {"name": "PORT", "value": str(port)}]
    _set_readiness(pod, port)
    _add_ingresses(pod, _add_backend(pod))


def probed_host(workload: Tree) -> str:
    """Return the host for which a workload's new pods must answer, or ""."""
    text = objects.annotations_of(objects.template_of(workload)).get(FIRST_REQUEST, "")
    if request := first_request.parse(text):
        return request.host
    return next((header["value"] for header in _host_headers(workload)), "")


def set_probed_host(workload: Tree, host: str) -> None:
    """Change the result of `probed_host`, in place."""
    old, new = probed_host(workload), _concrete(host)
    annotations = objects.template_of(workload)["metadata"].get("annotations", {})
    if FIRST_REQUEST in annotations:
        annotations[FIRST_REQUEST] = annotations[FIRST_REQUEST].replace(f"//{old}:", f"//{new}:")
    for header in _host_headers(workload):
        header["value"] = new


def _host_headers(workload: Tree) -> list[Tree]:
    probes = (each.get("readinessProbe", {}) for each in objects.containers_of(workload))
    headers = (
        header for each in probes for header in each.get("httpGet", {}).get("httpHeaders", ())
    )
    return [header for header in headers if header.get("name") == "Host" and "value" in header]


def _concrete(host: str) -> str:
    return host.replace("*", "www")


def _http_port(ports: list[int]) -> int | None:
    """Return the only port, or else the most usual one for HTTP."""
    return ports[0] if len(ports) == 1 else next((n for n in _USUAL_PORTS if n in ports), None)


def _set_readiness(pod: PodDraft, port: int) -> None:
    """Make a pod wait for a real answer: servers such as gunicorn open their port before they load.

    Without a health path, the first answer is enough. A page that is requested every second would
    cost too much, and a busy worker would take the pod out of service.
    """
    settings, container = extension.settings_of(pod.service), pod.container
    host, is_https = _concrete(settings.hosts[0]), settings.issuer != NO_ISSUER
    timing = {"periodSeconds": 1, "timeoutSeconds": 3}
    if not settings.health_path:
        probe = {"tcpSocket": {"port": names.HTTP_PORT_NAME}, **timing}
        container.setdefault("readinessProbe", probe)
        request = first_request.annotation(container["name"], host, port, is_https=is_https)
        pod.annotations[FIRST_REQUEST] = request
        return
    if "readinessProbe" in container:
        pod.warn("healthcheck", "ignored: x-holdfast.health_path replaces it")
    headers = {"Host": host, "X-Forwarded-Proto": "https" if is_https else "http"}
    get = {
        "port": names.HTTP_PORT_NAME,
        "path": settings.health_path,
        "httpHeaders": [{"name": name, "value": value} for name, value in headers.items()],
    }
    container["readinessProbe"] = {"httpGet": get, **timing}


def _add_backend(pod: PodDraft) -> Tree:
    """Add the Service with the ready pods. That of a Compose service's own name is headless."""
    conversion, origin = pod.conversion, f"services.{pod.name}.x-holdfast"
    name = pod.name if conversion.options.site else names.object_name(pod.name, "http")
    selector, target = conversion.labels(pod.name), names.HTTP_PORT_NAME
    port = {"name": target, "port": exposure.HTTP_PORT, "targetPort": target}
    if "networks" in pod.service and conversion.options.site is None:
        policy = policies.admitting(selector, [target])
        conversion.add(origin, "NetworkPolicy", name, {"spec": policy}, pod.name)
    spec = {"type": "ClusterIP", "selector": selector, "ports": [port]}
    return conversion.add(origin, "Service", name, {"spec": spec}, pod.name)


def _add_ingresses(pod: PodDraft, backend: Tree) -> None:
    conversion, settings = pod.conversion, extension.settings_of(pod.service)
    first, *others = settings.hosts
    service, site = codec.from_json(Service, backend)[0], conversion.options.site
    ingress = exposure.ingress_for(service, exposure.HTTP_PORT, first, "", "")
    ingress["metadata"]["name"] = conversion.name_of(pod.name)
    if ingress_class := site.ingress_class if site else gateway.CLASS_NAME:
        ingress["spec"]["ingressClassName"] = ingress_class
    hosts.set_issuer(ingress, settings.issuer)
    for host in others:
        hosts.add_host(ingress, host)
    redirects = (
        [hosts.redirecting(ingress, first, settings.redirects)] if settings.redirects else []
    )
    for tree in (ingress, *redirects):
        origin, name = f"services.{pod.name}.x-holdfast", tree["metadata"]["name"]
        added = conversion.add(origin, "Ingress", name, {"spec": tree["spec"]}, pod.name)
        added["metadata"]["annotations"] = tree["metadata"]["annotations"]
