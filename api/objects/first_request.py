"""The annotation that keeps a container unready until it has answered one HTTP request.

Servers such as gunicorn open their port before they load the application, so a TCP probe passes too
early. The value is CONTAINER=URL, as in `web=https://shop.example.com:8000/`. The node agent sends
the request as plain HTTP to the pod's own address and the URL's port. The URL's host and scheme
only become headers, and the host is never resolved (promise I15). The pod's condition `ANSWERED`
then has the status of the answer. With `+tls` after the scheme, the request is sent over TLS, with
the host as the server name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import conditions
from holdfast.api.values import names
from holdfast.system.network.ip_families import host_port

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

FIRST_REQUEST = "holdfast.dev/first-request"
ANSWERED = "holdfast.dev/FirstRequestAnswered"
"""The type of a pod's condition, whose reason is like "Status200"."""
STATUS_PREFIX = "Status"
CHARACTERS_MAX = 1024
_WILDCARD_LABEL = "www"
"""What stands for the asterisk of a wildcard host, which no application accepts in a request."""
_VALUE = re.compile(
    r"(?P<container>[a-z0-9-]+)=(?P<scheme>https?)(?P<tls>\+tls)?://"
    r"(?P<host>[A-Za-z0-9_.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\]):(?P<port>[0-9]{1,5})"
    r"(?P<path>/[!\"$-~]*)?"
)
_RULE = (
    f"must be CONTAINER=URL in at most {CHARACTERS_MAX} characters, with http or https, a host and "
    "the container's port, as in web=https://shop.example.com:8000/"
)


class FirstRequest(NamedTuple):
    """The content of the annotation."""

    container: str
    scheme: str
    """The value of the header X-Forwarded-Proto."""
    host: str
    """The value of the header Host."""
    port: int
    """The container's port."""
    path: str
    """It starts with a slash, and may have a query."""
    uses_tls: bool = False
    """Whether the container's port speaks TLS."""


def example_host(host: str) -> str:
    """Return a host, or for a wildcard a name that it covers."""
    return _WILDCARD_LABEL + host[1:] if host.startswith("*.") else host


def annotation(
    container: str, host: str, port: int, *, is_https: bool, uses_tls: bool = False
) -> str:
    """Return the value that requests `/` of a site. `port` is the container's port."""
    scheme = ("https" if is_https else "http") + "+tls" * uses_tls
    return f"{container}={scheme}://{host_port(example_host(host), port)}/"


def parse(text: str) -> FirstRequest | None:
    """Return the content of a value, or None if it is invalid."""
    match = _VALUE.fullmatch(text) if len(text) <= CHARACTERS_MAX else None
    if match is None or names.port(port := int(match["port"])):
        return None
    container, scheme, host, path = match.group("container", "scheme", "host", "path")
    return FirstRequest(container, scheme, host, port, path or "/", bool(match["tls"]))


def of_container(pod: core.Pod, container: str) -> FirstRequest | None:
    """Return the request that a container must answer, or None if there is none."""
    text = pod.metadata.annotations.get(FIRST_REQUEST)
    request = parse(text) if text else None
    return request if request is not None and request.container == container else None


def newest_status(pods: Iterable[core.Pod]) -> int:
    """Return the status of the latest answer that one of the pods has given, or 0 for none."""
    found = filter(None, (conditions.condition(pod.status.conditions, ANSWERED) for pod in pods))
    newest = max(found, key=lambda each: each.lastTransitionTime.seconds, default=None)
    code = newest.reason.removeprefix(STATUS_PREFIX) if newest else ""
    return int(code) if len(code) == 3 and code.isdecimal() else 0


def validate(owner: core.Pod | core.PodTemplateSpec, path: str, errors: FieldErrors) -> None:
    """Check the annotation of a pod or a pod template. `path` is that of its metadata."""
    text = owner.metadata.annotations.get(FIRST_REQUEST)
    if text is None:
        return
    field = f"{path}.annotations[{FIRST_REQUEST}]"
    if (request := parse(text)) is None:
        errors.invalid(field, text, _RULE)
    elif all(container.name != request.container for container in owner.spec.containers):
        errors.invalid(field, text, f'the pod has no container "{request.container}"')
