"""Read what the services of sites and of projects have in common from their workloads.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.objects import first_request, rollouts
from holdfast.api.values import times
from holdfast.applications.compiler.ingresses import REDIRECT_ANNOTATION
from holdfast.applications.model import descriptions, names, objects, overrides
from holdfast.applications.model.descriptions import NO_ISSUER, START_S
from holdfast.applications.model.records import RecordedObject

if TYPE_CHECKING:
    from holdfast.api.applications.v1 import applications_pb2 as api
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.descriptions import Description

POLICY = (rollouts.AUTO_ROLLBACK, rollouts.PROGRESS_DEADLINE, rollouts.ROLLBACK_WINDOW)
"""The annotations that `read_update` reads."""


def unescaped(word: str) -> str:
    """Return the text that a container gets for a word of its command, or for a variable."""
    return re.sub(r"\$\$", "$", word)


def read_update(update: api.ServiceUpdate, annotations: Mapping[str, str]) -> None:
    """Fill in how a service is watched, from the annotations of its Deployment."""
    if (start_s := _seconds(annotations.get(rollouts.PROGRESS_DEADLINE, "")) or 0) > START_S:
        update.startSeconds = start_s
    if (window_s := _seconds(annotations.get(rollouts.ROLLBACK_WINDOW, ""))) is not None:
        update.monitorSeconds = window_s
    if rollouts.AUTO_ROLLBACK in annotations and rollouts.PROGRESS_DEADLINE not in annotations:
        update.rollback = True


def read_variables(
    description: Description,
    service: str,
    described: Mapping[str, bytes],
    actual: Mapping[str, bytes],
) -> None:
    """Give a service its described variables. Where the actual ones differ, they are overrides.

    A service that is not in the spec gets only the overrides, which wait for its return.
    """
    for spec in (each for each in description.spec.services if each.name == service):
        for name, value in sorted(described.items()):
            spec.variables.add(name=name)
            values_of(description, service).variables[name] = value.replace(b"$", b"$$")
    with overrides.VariableEditor(description) as editor:
        for name in sorted({*described, *actual}):
            if described.get(name) != actual.get(name):
                editor.set(service, name, actual.get(name))


def values_of(description: Description, service: str) -> api.ServiceValues:
    """Return the values of a service, for a change in place."""
    found = [each for each in description.values.services if each.name == service]
    return found[0] if found else description.values.services.add(name=service)


def probed_host(template: core.PodTemplateSpec, container: core.Container) -> tuple[str, str]:
    """Return the host and the scheme for which new pods must answer. Each may be ""."""
    annotation = template.metadata.annotations.get(first_request.FIRST_REQUEST, "")
    if request := first_request.parse(annotation):
        return request.host, request.scheme
    headers = {h.name: h.value for h in container.readinessProbe.handler.httpGet.httpHeaders}
    return headers.get("Host", ""), headers.get("X-Forwarded-Proto", "")


def hosts_of(trees: LiveTrees, ingress: str) -> tuple[list[str], list[str]]:
    """Return the hosts that a service's Ingress serves, and those that redirect to it."""
    served = objects.hosts_of(trees.get(("Ingress", ingress)))
    redirects = objects.hosts_of(trees.get(("Ingress", names.redirects_ingress(ingress))))
    return served, [host for host in redirects if served and host not in served]


def read_http(
    http: api.ServiceHttp,
    template: core.PodTemplateSpec,
    container: core.Container,
    trees: LiveTrees,
    *,
    is_copy: bool,
) -> None:
    """Fill in how the gateway serves a container, whose Ingresses are among `trees`.

    The described host of a copy is the original's, with which its pods are checked.
    """
    probed, scheme = probed_host(template, container)
    served, redirects = ([], []) if is_copy else hosts_of(trees, container.name)
    http.hosts[:] = sorted(served, key=lambda host: host != probed) or [probed or "localhost"]
    http.redirects[:] = [] if "*" in http.hosts[0] else redirects
    named = [port for port in container.ports if port.name == names.HTTP_PORT_NAME]
    for port in (named or container.ports)[:1]:
        http.port = port.containerPort
    if ingress := trees.get(("Ingress", container.name)):
        http.issuer = objects.annotations_of(ingress).get(ISSUER_ANNOTATION) or NO_ISSUER
    else:
        http.issuer = NO_ISSUER if scheme == "http" else descriptions.ISSUER
    if (path := container.readinessProbe.handler.httpGet.path).startswith("/"):
        http.healthPath = path


def read_host_overrides(
    description: Description, service: api.ApplicationService, live: LiveTrees, *, is_copy: bool
) -> bool:
    """Record how a service's hosts differ from the described ones, and return whether they do."""
    served, redirects = hosts_of(live, descriptions.container_name(description.spec, service.name))
    actual = dict.fromkeys(served, False) | dict.fromkeys(redirects, True)
    described = dict.fromkeys(service.http.hosts, False) | dict.fromkeys(
        service.http.redirects, True
    )
    if is_copy:
        described.clear()
    if not served or actual == described:
        return False
    for host, is_redirect in actual.items():
        if described.get(host) != is_redirect:
            description.overrides.hosts.add(service=service.name, host=host, redirect=is_redirect)
    for host in sorted(described.keys() - actual.keys()):
        description.overrides.hosts.add(service=service.name, host=host, removed=True)
    return True


def as_written(compiled: RecordedObject) -> RecordedObject:
    """Return a compiled Ingress as 0.4.0 wrote it, so that its 301 does not count as an edit."""
    tree = objects.annotated(compiled.tree, {f"{REDIRECT_ANNOTATION}-code": None})
    return RecordedObject(tree, compiled.service)


def _seconds(duration: str) -> int | None:
    with contextlib.suppress(ValueError):
        return min(math.ceil(times.parse_field_duration_s(duration)), 2**31 - 1)
    return None
