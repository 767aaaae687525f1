"""Put a service behind the gateway: its port, its readiness and its Ingresses.

A copy is deployed from the description of its original, so it gets neither the described hosts nor
the routes (I14). Its pods are still checked with the original's host, which they are set up for.

A service with its own HTTPS is still served by the gateway, which encrypts its requests again. Only
then does the service learn a visitor's address, and a release see its answers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.gateway import exposure, gateway, policies
from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.api.messages import copy_of
from holdfast.api.networking.v1 import networking_pb2 as networking
from holdfast.api.objects import first_request
from holdfast.applications.model import descriptions, names, published_ports
from holdfast.applications.model.descriptions import NO_ISSUER
from holdfast.applications.model.http_ports import parse_port, usual_port

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceHttp, ServiceRoute
    from holdfast.applications.compiler.context import PodDraft

DEFAULT_PORT = 8080
"""The port of a service for which nothing names one. The program finds it in PORT."""
REDIRECT_ANNOTATION = NGINX_PREFIX + "permanent-redirect"
_OVER_TLS = {NGINX_PREFIX + "backend-protocol": "HTTPS", gateway.SERVER_NAME_ANNOTATION: "true"}


def compile_hosts(pod: PodDraft) -> None:
    """Add the objects of a service with hosts, and the fields of its pod."""
    compilation, container, port = pod.compilation, pod.container, _choose_port(pod)
    container.ports.insert(0, core.ContainerPort(name=names.HTTP_PORT_NAME, containerPort=port))
    if "PORT" not in pod.variables and not _speaks_tls(pod.service.http):
        container.env.add(name="PORT", value=str(port))
    is_copy = bool(compilation.facts.copied_from)
    http = descriptions.hosts_of(compilation.description, pod.name, is_copy=is_copy)
    _set_readiness(
        pod, port, (pod.service.http.hosts if is_copy else http.hosts or pod.service.http.hosts)[0]
    )
    is_taken = descriptions.has_names(pod.service)  # by the Service of its own name
    backend = names.object_name(pod.name, "http") if is_taken else container.name
    service_port = core.ServicePort(name=names.HTTP_PORT_NAME, port=exposure.HTTP_PORT)
    service_port.targetPort.type, service_port.targetPort.strVal = 1, names.HTTP_PORT_NAME
    spec = core.ServiceSpec(type="ClusterIP", ports=[service_port])
    _add_backend(pod, f"{pod.key}.x-holdfast", backend, spec, [names.HTTP_PORT_NAME])
    challenges = _add_challenge_backend(pod, http.challengePort) if http.challengePort else {}
    if http.hosts and http.passthrough:
        _pass_through(pod, backend, http).metadata.annotations.update(challenges)
    elif http.hosts:
        ingress = _add_ingress(pod, container.name, backend, http, http.hosts)
        ingress.metadata.annotations[gateway.COMPRESSION_ANNOTATION] = "true"
        ingress.metadata.annotations.update(challenges | (_OVER_TLS if _speaks_tls(http) else {}))
    if http.redirects:
        name = names.redirects_ingress(container.name)
        annotations = _add_ingress(pod, name, backend, http, http.redirects).metadata.annotations
        annotations[REDIRECT_ANNOTATION] = f"{_scheme(http)}://{http.hosts[0]}$request_uri"
        # After a 301, a client repeats a POST as a GET without its body.
        annotations[f"{REDIRECT_ANNOTATION}-code"] = "308"
        annotations.update(challenges)


def compile_routes(pod: PodDraft) -> None:
    """Add the objects of a service with routes."""
    facts, backend = pod.compilation.facts, names.object_name(pod.name, "routes")
    ports = sorted({route.port for route in pod.service.routes})
    spec = core.ServiceSpec(ports=[core.ServicePort(name=f"tcp-{n}", port=n) for n in ports])
    _add_backend(pod, f"{pod.key}.labels", backend, spec, ports)
    is_checked = pod.container.HasField("readinessProbe")
    if descriptions.is_lasting(pod.service) and not (is_checked or facts.is_portable):
        probe = pod.container.readinessProbe
        probe.periodSeconds = 1
        probe.handler.tcpSocket.port.type, probe.handler.tcpSocket.port.intVal = 0, ports[0]
    if not facts.copied_from:
        for route in pod.service.routes:
            _add_route(pod, route, backend)


def _choose_port(pod: PodDraft) -> int:
    """Return the port that the gateway serves. One that is in use changes only for a reason."""
    service, compilation = pod.service, pod.compilation
    own = parse_port(pod.variables.get("PORT", b"").decode(errors="replace"))
    live, exposed = compilation.facts.ports.get(pod.container.name), service.resolvedImage.httpPort
    built = exposed if service.HasField("build") else 0
    if not pod.layout.keeps_port:
        declared = usual_port(published_ports.tcp_ports(service))
        return service.http.port or own or declared or built or live or exposed or DEFAULT_PORT
    port = service.http.port or live or own or exposed or DEFAULT_PORT
    if built not in (0, port) and not service.http.port:
        compilation.warn(
            "", f"the image exposes port {built}, but the site uses {port}: see --port"
        )
    elif service.HasField("resolvedImage") and not (service.http.port or live or own or exposed):
        reason = f"nothing names the port, so the program must listen on PORT, which is {port}"
        compilation.warn("", reason)
    return port


def _speaks_tls(http: ServiceHttp) -> bool:
    return http.passthrough or 0 < http.port == http.httpsPort


def _scheme(http: ServiceHttp) -> str:
    return "http" if http.issuer == NO_ISSUER and not http.passthrough else "https"


def _set_readiness(pod: PodDraft, port: int, host: str) -> None:
    """Make a pod wait for a real answer: servers such as gunicorn open their port before they load.

    Without a health path, the first answer is enough. A page that is requested every second would
    cost too much, and a busy worker would take the pod out of service. The plain port of a
    service with its own HTTPS gets both, because it may redirect all but the health path.
    """
    http, container, host = pod.service.http, pod.container, host.replace("*", "www")
    probe = core.Probe(periodSeconds=1, timeoutSeconds=3)
    if http.healthPath:
        if container.HasField("readinessProbe"):
            pod.warn("healthcheck", "ignored: x-holdfast.health_path replaces it")
        get = probe.handler.httpGet
        get.path, get.port.type, get.port.strVal = http.healthPath, 1, names.HTTP_PORT_NAME
        get.httpHeaders.add(name="Host", value=host)
        get.httpHeaders.add(name="X-Forwarded-Proto", value=_scheme(http))
        if _speaks_tls(http):
            get.scheme = "HTTPS"
        container.readinessProbe.CopyFrom(probe)
        if http.httpsPort in (0, port):
            return
    if not container.HasField("readinessProbe"):
        target = probe.handler.tcpSocket.port
        target.type, target.strVal = 1, names.HTTP_PORT_NAME
        container.readinessProbe.CopyFrom(probe)
    if http.passthrough:  # It may get its certificate only once the gateway leads to it.
        return
    pod.annotations[first_request.FIRST_REQUEST] = first_request.annotation(
        container.name, host, port, is_https=http.issuer != NO_ISSUER, uses_tls=_speaks_tls(http)
    )


def _add_challenge_backend(pod: PodDraft, port: int) -> dict[str, str]:
    """Add the Service for a service's own challenges, and return the annotation that names it.

    It has the unready pods too, because one may need its certificate to become ready.
    """
    name = names.object_name(pod.name, "challenges")
    service_port = core.ServicePort(name=names.HTTP_PORT_NAME, port=exposure.HTTP_PORT)
    service_port.targetPort.type, service_port.targetPort.intVal = 0, port
    spec = core.ServiceSpec(type="ClusterIP", ports=[service_port], publishNotReadyAddresses=True)
    _add_backend(pod, f"{pod.key}.x-holdfast", name, spec, [port])
    return {gateway.CHALLENGE_ANNOTATION: name}


def _add_backend(
    pod: PodDraft, origin: str, name: str, spec: core.ServiceSpec, ports: Sequence[int | str]
) -> None:
    """Add a Service for the pods, and let the gateways through to their ports."""
    compilation = pod.compilation
    spec.selector.update(pod.selector)
    compilation.add(origin, name, core.Service(spec=spec), pod.name)
    # A pod without networks must not become isolated.
    if compilation.services[descriptions.pod_of(pod.service)].networks:
        admitting = policies.admitting(pod.selector, ports)
        policy = codec.from_json(networking.NetworkPolicy, {"spec": admitting})[0]
        compilation.add(origin, name, policy, pod.name)


def _add_rule(
    ingress: networking.Ingress, host: str, backend: str, port: int
) -> networking.HTTPIngressPath:
    rule = ingress.spec.rules.add(host=host or None)
    path = rule.ingressRuleValue.http.paths.add(path="/", pathType="Prefix")
    path.backend.service.name, path.backend.service.port.number = backend, port
    return path


def _add_ingress(
    pod: PodDraft, name: str, backend: str, http: ServiceHttp, hosts: Sequence[str]
) -> networking.Ingress:
    compilation, ingress = pod.compilation, networking.Ingress()
    default = compilation.facts.ingress_class
    if class_name := default if pod.layout.uses_default_class else gateway.CLASS_NAME:
        ingress.spec.ingressClassName = class_name
    for host in hosts:
        _add_rule(ingress, host, backend, exposure.HTTP_PORT)
    if http.issuer != NO_ISSUER:
        ingress.metadata.annotations[gateway.ISSUER_ANNOTATION] = http.issuer
        ingress.spec.tls.add(hosts=hosts, secretName=f"{name}-tls")
    return compilation.add(f"{pod.key}.x-holdfast", name, ingress, pod.name)


def _pass_through(pod: PodDraft, backend: str, http: ServiceHttp) -> networking.Ingress:
    """Send the TLS connections for the hosts to the service. The gateway redirects HTTP there."""
    plain = copy_of(http)
    plain.issuer = NO_ISSUER
    ingress = _add_ingress(pod, pod.container.name, backend, plain, http.hosts)
    ingress.metadata.annotations[NGINX_PREFIX + "ssl-passthrough"] = "true"
    ingress.spec.tls.add(hosts=http.hosts)
    return ingress


def _add_route(pod: PodDraft, route: ServiceRoute, backend: str) -> None:
    compilation, origin, ingress = pod.compilation, f"{pod.key}.labels", networking.Ingress()
    ingress.spec.ingressClassName = gateway.CLASS_NAME
    path = _add_rule(ingress, route.host, backend, route.port)
    path.path, path.pathType = route.path, route.pathType
    annotations = ingress.metadata.annotations
    # An Ingress keeps its value. A new one compresses if all others of its service do.
    live = compilation.facts.compression.get(names.label_value(pod.name), {})
    usual = next((value for value in live.values() if value != "true"), "true")
    if compression := live.get(route.name, usual):
        annotations[gateway.COMPRESSION_ANNOTATION] = compression
    annotations.update(route.annotations)
    if route.usersKey:
        files = descriptions.values_of(compilation.description, pod.name).files
        if route.usersKey not in files:
            pod.refuse("labels", f'the values have no file "{route.usersKey}" with the users')
        secret = core.Secret(data={"auth": files.get(route.usersKey, b"")})
        compilation.count_output(secret.ByteSize())
        compilation.add(origin, route.name, secret, pod.name)
        annotations[NGINX_PREFIX + "auth-type"] = "basic"
        annotations[NGINX_PREFIX + "auth-secret"] = route.name
    if route.HasField("issuer") and route.host:
        tls = ingress.spec.tls.add(hosts=[route.host])
        if route.issuer and "." in route.host and not route.host.endswith(".localhost"):
            annotations[gateway.ISSUER_ANNOTATION] = route.issuer
            tls.secretName = names.object_name("tls", route.host, names.digest(route.host))
    compilation.add(origin, route.name, ingress, pod.name)
