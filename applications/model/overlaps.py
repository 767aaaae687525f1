"""Decide whether the old and the new pod of a service may write to its volumes at the same time.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, roles
from holdfast.applications.model.descriptions import code_of, pod_of, written_volumes
from holdfast.applications.model.roles import ServiceRole, VolumeUse

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec


def exclusive_volumes(spec: ApplicationSpec) -> dict[str, list[str]]:
    """Return the volumes that each pod needs for itself, by its service. The spec has its roles.

    Two pods may write to a volume if the same code already does so from several pods. A database's
    helper often has the database's image, so for data only replicas show that. A proxy only
    serves the code's files, although few projects mount them read-only.
    """
    lasting = [each for each in spec.services if descriptions.is_lasting(each)]
    volumes = {volume.name: volume for volume in spec.volumes}
    proxies = {each.name for each in lasting if roles.is_proxy(each)}
    of_code = {
        name
        for each in spec.services
        if each.resolvedRole == ServiceRole.CODE and each.name not in proxies
        for name in written_volumes(each)
    }
    writing = {
        (name, _program_of(spec, each), pod_of(each)): descriptions.replicas_of(each)
        for each in lasting
        for name in written_volumes(each)
    }
    pods: Counter[tuple[str, tuple[str, str]]] = Counter()
    for (name, program, _), count in writing.items():
        pods[name, program] += count
    found: dict[str, list[str]] = {}
    for name, program, pod in sorted(writing):
        volume = volumes[name]
        is_shared = volume.use == VolumeUse.FILES or volume.resolvedUse == VolumeUse.ASSETS
        is_shared |= pod in proxies and name in of_code
        if volume.use == VolumeUse.DATA or not (is_shared or pods[name, program] > 1):
            found.setdefault(pod, []).append(name)
    return found


def _program_of(spec: ApplicationSpec, service: ApplicationService) -> tuple[str, str]:
    is_data = service.resolvedRole == ServiceRole.DATA
    return code_of(spec, service), service.name if is_data else ""
