"""Finds the Services that a pod is meant to reach, from its variables, commands and dependencies.

It reads Secrets and ConfigMaps whether or not the caller may. A value therefore counts only where
it has the place of a host, so that creating a Service cannot test a guess at a password. Only
Services that the caller may read are returned.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects import dependencies, dns_service

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext

VALUES_MAX, VALUE_CHARACTERS_MAX = 300, 1024
"""How many variables and arguments of a pod are searched, and how much of each."""
HOSTS_MAX = 50
"""The most different hosts of a pod that are looked up."""
SERVICES_MAX = 1000
"""The most Services of a namespace whose aliases are known."""

_HOST = r"(?P<host>[a-z0-9_][a-z0-9_.-]{0,252})(?::(?P<port>[0-9]{1,5}))?"
_END = r"(?![\w.:@-])"
_IN_URL = re.compile(rf"://(?:[^\s/]*@)?{_HOST}(?=$|[/?;,\s\"'])(?![^\s]*@)")
_AS_OPTION = re.compile(
    rf"(?:\b(?:host|hostname|server)=|(?<!\S)(?:-h|--host) |@tcp\(){_HOST}{_END}"
)
_AS_WORD = re.compile(rf"(?<![^\s,=]){_HOST}(?![^\s,;/])")
_HOST_VARIABLE = re.compile(
    r"(host(name)?|addr(ess)?|server|endpoint|broker|url|uri|dsn)(e?s)?$|_(mysql|postgres)$"
)
_OWN_NAMES = re.compile("allowed|trusted|virtual")
"""Words in the variables that list the names of the application itself."""
_CLUSTER_SUFFIX = re.compile(r"\.svc(\.cluster\.local)?$")


class ServiceReference(NamedTuple):
    """A Service that a pod's configuration names."""

    service: CacheEntry[core.Service]
    port: int
    """The port that is named with it, or 0. It may come from a Secret, so do not show it."""


def find(context: DiagnosisContext, pod: core.Pod, owner: ApiObject) -> list[ServiceReference]:
    """Return the Services that a pod names. A dependency counts if nothing else names it.

    `owner` is the pod itself, or the workload from whose template it was made.
    """
    namespace = pod.metadata.namespace
    values = islice(_values(context, pod), VALUES_MAX)
    hosts = dict.fromkeys(host for name, value in values for host in hosts_in(name, value))
    references = [
        ServiceReference(service, port)
        for host, port in islice(hosts, HOSTS_MAX)
        if (service := _service_named(context, namespace, host))
    ]
    workload = dependencies.top_workload(
        owner, lambda kind, name: _get(context, kind, namespace, name)
    )
    if workload is None:
        return references
    for item in dependencies.of(workload):
        service = context.get("services", namespace, item.name)
        is_server = item.condition is not dependencies.AwaitedState.COMPLETE
        if service and is_server and all(service.key != known.service.key for known in references):
            references.append(ServiceReference(service, 0))
    return references


def hosts_in(variable: str, value: str) -> Iterator[tuple[str, int]]:
    """Yield the hosts in a value, each with its port or 0. `variable` is "" for a command line."""
    variable, text = variable.lower(), value[:VALUE_CHARACTERS_MAX].lower()
    if _OWN_NAMES.search(variable):
        return
    matches = [*_IN_URL.finditer(text), *_AS_OPTION.finditer(text)]
    if not variable:
        matches += [match for match in _AS_WORD.finditer(text) if match["port"]]
    elif _HOST_VARIABLE.search(variable) and not re.search("[=@]|://", text):
        matches += _AS_WORD.finditer(text)
    yield from ((match["host"].removesuffix("."), int(match["port"] or 0)) for match in matches)


def _values(context: DiagnosisContext, pod: core.Pod) -> Iterator[tuple[str, str]]:
    """Yield the name and value of each variable, and each command line with the name ""."""
    namespace = pod.metadata.namespace
    for container in (*pod.spec.containers, *pod.spec.initContainers):
        yield "", " ".join((*container.command, *container.args))
        for variable in container.env:
            secret, config = variable.valueFrom.secretKeyRef, variable.valueFrom.configMapKeyRef
            resource, source = ("secrets", secret) if secret.key else ("configmaps", config)
            name = source.localObjectReference.name
            found = _get(context, resource, namespace, name) if source.key else None
            yield variable.name, _text(found.data.get(source.key, "") if found else variable.value)
        own = {variable.name for variable in container.env}
        for bulk in container.envFrom:
            for resource, name in (
                ("secrets", bulk.secretRef.localObjectReference.name),
                ("configmaps", bulk.configMapRef.localObjectReference.name),
            ):
                found = _get(context, resource, namespace, name) if name else None
                data = found.data if found else {}
                for key in sorted(data):
                    if bulk.prefix + key not in own:
                        yield bulk.prefix + key, _text(data.get(key, ""))


def _text(value: str | bytes) -> str:
    start = value[:VALUE_CHARACTERS_MAX]
    return start if isinstance(start, str) else start.decode(errors="replace")


def _get(context: DiagnosisContext, resource: str, namespace: str, name: str) -> Any:
    entry = context.cluster.get(resource, namespace, name)
    return None if entry is None else entry.message


def _service_named(context: DiagnosisContext, namespace: str, host: str) -> CacheEntry | None:
    """Return the Service of a name such as db, db.data, db-0.db or db-0.db.data.svc."""
    match _CLUSTER_SUFFIX.sub("", host).split("."):
        case [name]:
            service = context.get("services", namespace, name)
        case [first, second]:
            service = context.get("services", second, first) or _of_member(
                context, namespace, first, second
            )
        case [member, name, other]:
            service = _of_member(context, other, member, name)
        case _:
            service = None
    return service or context.once(_aliases, namespace).get(host)


def _of_member(context: DiagnosisContext, namespace: str, pod: str, name: str) -> CacheEntry | None:
    """Return the Service in the DNS name of a pod, if that pod exists."""
    return context.get("pods", namespace, pod) and context.get("services", namespace, name)


def _aliases(context: DiagnosisContext, namespace: str) -> dict[str, CacheEntry]:
    return {
        alias: entry
        for entry in context.list("services", namespace)[:SERVICES_MAX]
        for alias in dns_service.aliases(entry.message)
    }
