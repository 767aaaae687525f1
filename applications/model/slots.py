"""Which services the description places itself, and of which volumes each pod has its own.

`api.objects.slots` explains what the pods and claims of such a service are.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.slots import NUMBER, SlotKind
from holdfast.applications.model import descriptions

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationService,
        ApplicationSpec,
        ApplicationVolume,
    )


def is_global(service: ApplicationService) -> bool:
    """Return whether a service has one pod on each node that suits it."""
    return service.placement.everyNode


def kind_of(service: ApplicationService) -> SlotKind | None:
    """Return the kind of slots that the pods of a service have, if any."""
    if is_global(service):
        return SlotKind.PER_NODE
    return SlotKind.NUMBERED if service.templates.numbered else None


def spans_nodes(service: ApplicationService) -> bool:
    """Return whether the description asks for a service's pods to be on several nodes."""
    placement, has_several = service.placement, descriptions.replicas_of(service) > 1
    return is_global(service) or (
        has_several and bool(placement.maxPerNode or placement.spreadLabels)
    )


def pattern_for(service: ApplicationService, volume: ApplicationVolume) -> str:
    """Return the names of the further claims of a volume that a service mounts, or "".

    As in Swarm, a global service has an ordinary volume once on each node.
    """
    is_local = descriptions.is_claim(volume) and not (volume.external or volume.shared)
    per_node = f"{volume.name}-slot-{NUMBER}" if is_local and is_global(service) else ""
    return volume.slotName or per_node


def claim_pattern(spec: ApplicationSpec, volume: ApplicationVolume) -> str:
    """Return the names of a volume's further claims, or "" if it is a single claim."""
    users = (each for each in spec.services if any(m.volume == volume.name for m in each.mounts))
    return next(filter(None, (pattern_for(each, volume) for each in users)), "")


def patterns_of(spec: ApplicationSpec, service: ApplicationService) -> dict[str, str]:
    """Return `pattern_for` of each volume of which every pod of a service has its own."""
    mounted = {mount.volume for mount in service.mounts} if kind_of(service) else ()
    found = {each.name: pattern_for(service, each) for each in spec.volumes if each.name in mounted}
    return {name: pattern for name, pattern in found.items() if pattern}
