"""The compiler, which turns the description of an application into ordinary objects.

The objects have only Kubernetes' own kinds. The result depends on nothing but the description and
the facts, and any change to the pod template of a given description replaces users' pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.messages import copy_of
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.applications.compiler import (
    containers,
    hooks,
    ingresses,
    networks,
    options,
    tasks,
    volumes,
    workloads,
)
from holdfast.applications.compiler.context import (
    OUTPUT_BYTES_MAX,
    Compilation,
    OutputLimitError,
    PodDraft,
)
from holdfast.applications.model import descriptions, names, roles, validation
from holdfast.applications.model.facts import CompileFacts as CompileFacts
from holdfast.applications.model.facts import ExistingClaim as ExistingClaim

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.messages import ApiObject
    from holdfast.applications.model.descriptions import Description


class CompiledApplication(NamedTuple):
    """The objects of a description."""

    objects: dict[names.ObjectName, ApiObject]
    """The messages, in the order in which they are written. They lack the server's defaults."""
    services: dict[names.ObjectName, str]
    """The service that each object belongs to. Shared ones, such as claims, are not listed."""
    warnings: list[str]
    """One sentence for each key or value that is not honored."""
    errors: list[str]
    """One sentence for each key that must change. If there are any, do not use the objects."""


def compile_application(description: Description, facts: CompileFacts) -> CompiledApplication:
    """Return the objects of a description. It reports what is wrong, and does not raise."""
    description, errors = checked(description)
    if errors:
        return CompiledApplication({}, {}, [], errors)
    spec = description.spec
    compilation = Compilation(description, facts, descriptions.stated_watch_s(spec))
    try:
        compile_services(compilation, compilation.services)
    except OutputLimitError:
        reason = f"services: their variables and files exceed {OUTPUT_BYTES_MAX >> 20} MiB in all"
        return CompiledApplication({}, {}, [], [reason])
    objects = {key: compilation.objects[key] for key in in_order(compilation.objects)}
    return CompiledApplication(
        objects, compilation.owners, [*compilation.warnings], [*compilation.errors]
    )


def checked(description: Description) -> tuple[Description, list[str]]:
    """Return a description with its defaults and roles, and a sentence for each field error."""
    spec, causes = copy_of(description.spec), FieldErrors()
    validation.default_spec(spec)
    validation.validate_spec(spec, "spec", causes)
    if not causes:
        roles.store(spec)
    return description._replace(spec=spec), [_sentence(spec, c.field, c.message) for c in causes]


def in_order(keys: Iterable[names.ObjectName]) -> list[names.ObjectName]:
    """Return the names of objects in the order in which they are written."""
    kinds = [*names.API_VERSIONS]
    return sorted(keys, key=lambda key: (kinds.index(key[0]), key[1]))


def compile_services(compilation: Compilation, services: Iterable[str]) -> None:
    """Add the objects of all services, or of one of the `parts`. Raises OutputLimitError."""
    _compile_workloads(compilation, [_compile_pod(compilation, name) for name in sorted(services)])
    compilation.position = 2, ""
    volumes.colocate_claims(compilation)
    if not (original := compilation.facts.copied_from):
        return
    if any(each.http.hosts or each.routes for each in compilation.spec.services):
        compilation.warn(
            "",
            f'this is a copy of the application in "{original}", so it does not get the'
            " described hosts. To change its own: holdfast app host",
        )
    for (kind, _), message in compilation.objects.items():
        if kind in (*names.WORKLOADS, names.CLAIM):
            message.metadata.annotations[names.COPIED_FROM] = original


def _compile_workloads(compilation: Compilation, pods: Sequence[PodDraft]) -> None:
    guests: dict[str, list[PodDraft]] = {}
    for pod in pods:
        if (owner := descriptions.pod_of(pod.service)) != pod.name and descriptions.replicas_of(
            pod.service
        ):
            guests.setdefault(owner, []).append(pod)
    for pod in pods:
        if descriptions.pod_of(pod.service) == pod.name:
            compilation.position = 1, pod.name
            workloads.compile_workload(pod, guests.get(pod.name, ()))


def _compile_pod(compilation: Compilation, name: str) -> PodDraft:
    pod = PodDraft(compilation, compilation.services[name])
    compilation.position = 0, name
    containers.compile_container(pod)
    networks.compile_network(pod)
    volumes.compile_mounts(pod)
    if pod.service.HasField("http"):
        ingresses.compile_hosts(pod)
    if pod.service.routes:
        ingresses.compile_routes(pod)
    hooks.compile_hooks(pod)
    tasks.compile_tasks(pod)
    options.compile_options(pod)  # As in Compose, a hook gets no devices.
    return pod


def _sentence(spec: ApplicationSpec, field: str, message: str) -> str:
    """Return a field error with the name of its service in place of the index."""
    field = re.sub(
        r"^services\[([0-9]+)\]",
        lambda match: f"services.{spec.services[int(match[1])].name}",
        field.removeprefix("spec."),
    )
    return f"{field}: {message}"
