"""Read the variables that the pods of an application's services get.

They can differ from those of the release in effect. After `rollout undo` of one service, or the
rollback of an edit, its pods read a copy of an earlier Secret.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import configuration
from holdfast.api.objects.pods.sources import SECRETS
from holdfast.applications.model import descriptions, names, one_off

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Container, Secret
    from holdfast.applications.model.service_workloads import ServiceWorkload
    from holdfast.applications.operations.client import ApplicationClient


async def read(application: ApplicationClient) -> dict[str, dict[str, bytes]]:
    """Return the variables of each service that is deployed, by its name. Raises ApiError."""
    spec = (await application.running()).status.spec
    live = await application.objects(names.WORKLOADS)
    readers: dict[str, tuple[Container, list[str]]] = {}
    for service in spec.services:
        if (workload := live.get(descriptions.workload_of(spec, service))) is not None:
            name = descriptions.container_name(spec, service.name)
            container = one_off.main_container(workload, name)
            readers[service.name] = container, _secrets_of(workload, container)
    found = await application.secrets(name for _, wanted in readers.values() for name in wanted)
    return {service: _variables_of(*reader, found) for service, reader in readers.items()}


def _secrets_of(workload: ServiceWorkload, container: Container) -> list[str]:
    """Return the Secrets whose keys become a container's variables, in order."""
    record = configuration.record_of(workload)
    # While a change is pending, the record still has the copies that are about to be replaced.
    renames = {} if record.pending else record.renames
    named = (each.secretRef.localObjectReference.name for each in container.envFrom)
    return [renames.get((SECRETS, name), name) for name in named if name]


def _variables_of(
    container: Container, wanted: list[str], found: Mapping[str, Secret]
) -> dict[str, bytes]:
    variables: dict[str, bytes] = {}
    for name in wanted:
        if name in found:
            variables.update(found[name].data)
    for entry in container.env:
        if not entry.HasField("valueFrom"):
            variables[entry.name] = entry.value.encode()
    return variables
