"""Decide what the loss of one machine would do to an application.

`planning.losses` says what becomes of each pod. This adds what pods depend on besides their node:
the control plane that replaces them, the storage pool, and the gateways.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.applications.model.losses import OutageReason

if TYPE_CHECKING:
    from holdfast.applications.controller.footprints import ApplicationFootprint, ServiceFootprint
    from holdfast.control.planning.losses import PodAbsence
    from holdfast.control.scheduler.table import PodKey

NOTICE_S = 5
"""How long the leader takes to notice a silent node, and to act."""
ELECTION_S = 15
"""The same for a control node. If it led, its successor first waits for all nodes to reconnect."""
BLOCK_PAUSE_S, SHARED_PAUSE_S = 20, 150
"""How long replicated volumes can wait for a machine. Shared ones wait for its locks to expire,
and for another file server to take over."""


class VolumePlace(NamedTuple):
    """Where the data of a claim is. The volume of another driver has only the defaults."""

    machine: str = ""
    """The machine of a local volume."""
    is_replicated: bool = False
    is_shared: bool = False
    """Whether several machines can mount it at once."""
    backup_at: int = 0
    """The Unix time of its newest good backup, or 0."""
    is_backup_in_directory: bool = False


class MachineDuties(NamedTuple):
    """What a machine does for the cluster."""

    name: str
    addresses: frozenset[str] = frozenset()
    is_control_node: bool = False
    is_needed_for_leader: bool = False
    is_only_gateway: bool = False
    is_in_pool: bool = False
    is_needed_for_pool: bool = False


def row_of(
    machine: MachineDuties,
    application: ApplicationFootprint,
    volumes: Mapping[str, VolumePlace],
    absences: Mapping[PodKey, PodAbsence],
) -> wire.ReportedMachine:
    """Return a machine's row. `absences` has the pods that a service or a task depends on."""
    name, addresses = machine.name, application.host_addresses & machine.addresses
    local = {claim: place for claim, place in volumes.items() if place.machine == name}
    has_all_addresses = bool(addresses) and addresses == application.host_addresses
    is_in_directory = any(place.is_backup_in_directory for place in local.values())
    row = wire.ReportedMachine(
        name=name,
        services=(each.name for each in application.services if name in each.pods),
        volumes=sorted(local),
        hosts_lost=has_all_addresses or (application.uses_gateway and machine.is_only_gateway),
        host_addresses=sorted(addresses),
        ports_lost=application.ports.get(name, ()),
        backup_at=min((place.backup_at for place in local.values()), default=0),
        may_have_backup=machine.is_control_node and is_in_directory,
    )
    mounted = {claim for each in application.services if name in each.pods for claim in each.claims}
    for service in application.services:
        found = [
            *_own_outage(machine, service, absences),
            *_storage_outage(machine, service, volumes, mounted),
        ]
        if found:
            # A service that has no pod is down, even if its storage takes the longest.
            seconds = max(each for _, each in found)
            reason = next(r for r, each in found if math.isinf(each) == math.isinf(seconds))
            span = None if math.isinf(seconds) else math.ceil(seconds)
            row.outages.add(service=service.name, reason=reason, seconds=span)
    return row


def _own_outage(
    machine: MachineDuties, service: ServiceFootprint, absences: Mapping[PodKey, PodAbsence]
) -> Iterator[tuple[str, float]]:
    if (run := service.next_run) is not None:
        if absence := absences.get((run.metadata.namespace, run.metadata.name)):
            yield absence
        elif machine.is_needed_for_leader:
            yield OutageReason.NO_MAJORITY, math.inf
    elif service.depends_on(machine.name):
        own = (absences[key] for key in service.pods[machine.name] if key in absences)
        if (first := min(own, key=lambda each: each.seconds, default=None)) is None:
            return  # They have just ended.
        if machine.is_needed_for_leader and first.seconds < math.inf:
            yield OutageReason.NO_MAJORITY, math.inf
        else:
            yield (
                first.reason,
                first.seconds + (ELECTION_S if machine.is_control_node else NOTICE_S),
            )
    elif machine.name in service.ready_on and machine.is_needed_for_leader:
        yield OutageReason.STALE_ENDPOINTS, math.inf


def _storage_outage(
    machine: MachineDuties,
    service: ServiceFootprint,
    volumes: Mapping[str, VolumePlace],
    mounted: set[str],
) -> Iterator[tuple[str, float]]:
    """`mounted` has the claims that the application uses on the machine."""
    pooled = {c: volumes[c] for c in service.claims if c in volumes and volumes[c].is_replicated}
    if not pooled or not (service.pods or service.next_run is not None):
        return
    if machine.is_needed_for_pool:
        yield OutageReason.STORAGE_UNAVAILABLE, math.inf
    elif not service.pods:
        return
    elif any(p.is_shared and (machine.is_in_pool or c in mounted) for c, p in pooled.items()):
        yield OutageReason.STORAGE_PAUSE, SHARED_PAUSE_S
    elif machine.is_in_pool:
        yield OutageReason.STORAGE_PAUSE, BLOCK_PAUSE_S
