"""Say which services a release stops before their successors start, why, and what would help.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import connection_holds
from holdfast.applications.model import (
    descriptions,
    handovers,
    layouts,
    objects,
    overlaps,
    published_ports,
)
from holdfast.applications.model.roles import ServiceRole

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName

_WAIT = f"New connections wait for up to {connection_holds.LIMIT_S:g} s"


def find(spec: ApplicationSpec, replaced: Mapping[ObjectName, Tree]) -> dict[str, str]:
    """Return a predicate about each such service. `replaced` has the Deployments with new pods."""
    exclusive, found = overlaps.exclusive_volumes(spec), {}
    for service in (each for each in spec.services if descriptions.pod_of(each) == each.name):
        workload = replaced.get(descriptions.workload_of(spec, service))
        if handovers.needs_sole_use(workload):
            reason = _reason(spec, service, workload, exclusive.get(service.name, ()))
            found[service.name] = f"stops first{reason}"
    return found


def _reason(
    spec: ApplicationSpec,
    service: ApplicationService,
    workload: Tree | None,
    volumes: Sequence[str],
) -> str:
    ports = (port for each in objects.containers_of(workload) for port in each.get("ports", ()))
    if taken := min((port["hostPort"] for port in ports if port.get("hostPort")), default=0):
        listed = (port for port in service.ports if port.hostPort == taken)
        cause = next((published_ports.reason_to_bind(service, port) for port in listed), "")
        text = f", because it has port {taken} of its machine, which is closed meanwhile"
        return f"{text}. Two pods cannot share that port, as {cause}" if cause else text
    if service.networkMode == "host":
        return ", because it uses the network of its machine, where its ports are closed meanwhile"
    if service.update.order == descriptions.STOP_FIRST:
        return f", because its order is stop-first. {_WAIT}"
    if service.resolvedRole == ServiceRole.DATA:
        return f", because it has data. {_WAIT}"
    paths = [mount.path for mount in service.mounts if mount.volume in volumes]
    if not paths:  # It was edited, or another service of its pod has the volume.
        return f". {_WAIT}"
    way = "give it `deploy: {update_config: {order: start-first}}`"
    way = way if layouts.of(spec).has_file else "add --update-order start-first"
    return (
        f", because it needs {min(paths)} for itself. {_WAIT}, and fail if the new code does not"
        f" start. If two pods can share those files, {way}"
    )
