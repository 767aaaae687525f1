"""Plan how an application comes to survive the loss of any one machine, and the way back.

A plan is made from what is there now, so making it again resumes one that was interrupted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.slots import further_claims
from holdfast.api.values import quantity
from holdfast.applications.model import descriptions, losses, placement, roles, slots
from holdfast.applications.model.facts import CompileFacts
from holdfast.applications.model.roles import VolumeUse
from holdfast.system.structures import multimaps
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec, ApplicationVolume
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport, ReportedVolume
    from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage

GROWTH_FACTOR = 4
"""A volume without a stated size may grow to this many times what it holds."""
FULL_SHARE = 0.8
"""A volume that holds more of its stated size would not fit beside its file system's records."""
SWITCH_S = 15
"""How long it takes to stop pods, and to unmount and mount their volumes."""
FILES_PER_S = 5000
"""How fast the last copy compares files."""


class VolumeConversion(NamedTuple):
    """The move of one claim into the storage pool, or out of it."""

    claim: str
    services: Sequence[str]
    """Those that mount it, and so stop for its move."""
    group: tuple[str, str]
    """The same for claims that one VolumeMove may take together."""
    is_shared: bool = False
    """Whether it becomes ReadWriteMany."""
    size: str = ""
    """The request that it needs first, or "" if it keeps its own."""
    unshareable: str = ""
    """What it holds that keeps it from being shared, although several pods use it."""


class ReplicationPlan(NamedTuple):
    """The result of `plan` and `plan_undo`."""

    conversions: Sequence[VolumeConversion]
    spread: Sequence[str] = ()
    """The services whose pods go to further machines."""
    machine: str = ""
    """The machine that gets the volumes of an undo."""
    remarks: Sequence[str] = ()
    """Sentences about the volumes that stay as they are."""
    errors: Sequence[str] = ()
    """Sentences about what must change first."""

    @property
    def paused(self) -> list[str]:
        """The services that stop for the moves."""
        return sorted({name for each in self.conversions for name in each.services})

    @property
    def pauses(self) -> list[list[str]]:
        """Those services in groups. The moves of two groups do not stop them at the same moment."""
        if self.machine:  # Out of the pool, each claim moves alone.
            return sorted([*each.services] for each in self.conversions)
        groups = multimaps.grouped(self.conversions, lambda each: each.group[1]).values()
        return sorted(sorted({name for e in group for name in e.services}) for group in groups)


class _MountedClaim(NamedTuple):
    row: ReportedVolume
    described: ApplicationVolume
    services: Sequence[str]
    group: str
    is_per_pod: bool


def missing_from_cluster(spec: ApplicationSpec, report: ApplicationReport) -> list[str]:
    """Return what the cluster lacks for an application, each with the command that adds it."""
    cluster, found = report.cluster, []
    needs_pool = any(each.row.machine or each.row.is_replicated for each in _claims(spec, report))
    if cluster.nodes < (needed := 3 if needs_pool and not cluster.pool_phase else 2):
        found.append(
            f"{needed} machines that run pods, and it has {cluster.nodes}:"
            " holdfast token create --print-join-command"
        )
    if not cluster.can_spare_control_node:
        found.append(
            f"3 control nodes that work, and it has {cluster.control_nodes}:"
            " holdfast member add --print-join-command"
        )
    if needs_pool and not cluster.pool_phase:
        found.append("a storage pool for the volumes: holdfast storage enable --size SIZE")
    elif needs_pool and cluster.pool_phase != "Healthy":
        found.append(
            f"a healthy storage pool, and it is {cluster.pool_phase}: holdfast storage status"
        )
    if any(each.hosts_lost for each in report.machines) and cluster.gateways < 2:
        found.append(f"a second gateway: holdfast label node NAME {GATEWAY_NODE_LABEL}=true")
    return found


def local_claims(spec: ApplicationSpec, report: ApplicationReport) -> list[str]:
    """Return the claims whose inspection `plan` needs."""
    return [each.row.name for each in _claims(spec, report) if each.row.machine]


def plan(
    spec: ApplicationSpec, report: ApplicationReport, usages: Mapping[str, ClaimUsage]
) -> ReplicationPlan:
    """Return the plan. The report needs its volumes and machines, and `usages` is inspected."""
    mounted, uses = [*_claims(spec, report)], roles.decide(spec).volumes
    foreign = {
        each.group: each.row.name for each in mounted if each.row.machine if not each.row.is_own
    }
    conversions, remarks, errors = list[VolumeConversion](), list[str](), list[str]()
    for claim in mounted:
        row = claim.row
        if not row.is_own and row.machine:
            remarks.append(
                f"{row.name} is external, so it and the volumes beside it stay on {row.machine}."
                f" To take them along: holdfast volume move {row.name} --to-class replicated"
            )
        elif row.phase == "Pending":
            remarks.append(f"{row.name} has no data yet. Run this again after its first use")
        elif row.machine and claim.group not in foreign:
            conversions.append(_conversion(claim, uses[claim.described.name], usages[row.name]))
            errors += _size_errors(claim, usages[row.name])
    needed_bytes = sum(usages[each.claim].used_bytes for each in conversions)
    if conversions and needed_bytes > (free_bytes := report.cluster.pool_available_bytes):
        needed, free = map(phrases.size_text, (needed_bytes, free_bytes))
        errors.append(f"the volumes hold {needed}, but the storage pool has room for {free}")
    return ReplicationPlan(conversions, crowded(spec, report, conversions), "", remarks, errors)


def plan_undo(spec: ApplicationSpec, report: ApplicationReport) -> ReplicationPlan:
    """Return the plan that brings the volumes to one machine, except those described as shared.

    That is the machine with its other volumes, or else the one with most of their services.
    """
    mounted = [each for each in _claims(spec, report) if each.row.is_own]
    leaving = [each for each in mounted if each.row.is_replicated and not each.described.shared]
    users = {name for each in leaving for name in each.services}
    machine = max(
        report.machines,
        key=lambda each: (len(each.volumes), len(users.intersection(each.services))),
        default=None,
    )
    conversions = [VolumeConversion(e.row.name, e.services, ("", e.group)) for e in leaving]
    return ReplicationPlan(conversions, machine=machine.name if machine and leaving else "")


def crowded(
    spec: ApplicationSpec, report: ApplicationReport, conversions: Sequence[VolumeConversion] = ()
) -> list[str]:
    """Return the services whose pods could be on more machines, once these claims have moved."""
    shared = {each.claim for each in conversions if each.is_shared}
    shared.update(each.name for each in report.volumes if each.is_shared)
    held = {name for e in _claims(spec, report) if e.row.name not in shared for name in e.services}
    held.update(
        outage.service
        for machine in report.machines
        for outage in machine.outages
        if outage.reason == losses.OutageReason.NO_OTHER_MACHINE
    )
    replicas = {name: each.replicas for each in report.workloads for name in each.services}
    return [
        each.name
        for each in report.services
        if 0 < len(each.machines) < min(replicas[each.name], report.cluster.nodes)
        if each.name not in held
    ]


def pause_s(start_s: float, usages: Sequence[ClaimUsage]) -> int:
    """Return about how long services are stopped whose slowest takes `start_s` to become ready."""
    estimate_s = SWITCH_S + start_s + sum(each.files for each in usages) / FILES_PER_S
    return 5 * math.ceil(estimate_s / 5)


def _claims(spec: ApplicationSpec, report: ApplicationReport) -> Iterator[_MountedClaim]:
    """Yield the claims that the description mounts, except a global service's own on each node."""
    rows = {each.name: each for each in report.volumes}
    groups = placement.find_groups(spec, CompileFacts(""))  # as if none were shared
    group_of = {name: min(each.services) for each in groups for name in each.services}
    for volume in filter(descriptions.is_claim, spec.volumes):
        users = [s for s in spec.services if any(m.volume == volume.name for m in s.mounts)]
        pattern = slots.claim_pattern(spec, volume)
        if not users or (pattern and any(map(slots.is_global, users))):
            continue
        mates = {descriptions.pod_of(each) for each in users}
        names = sorted(
            s.process or s.name for s in spec.services if descriptions.pod_of(s) in mates
        )
        further = further_claims(pattern, rows) if pattern else []
        for name in filter(rows.__contains__, (volume.name, *further)):
            yield _MountedClaim(rows[name], volume, names, group_of[users[0].name], bool(pattern))


def _conversion(claim: _MountedClaim, use: VolumeUse, usage: ClaimUsage) -> VolumeConversion:
    """A description that says `shared` is believed. Any other volume must look like plain files."""
    row, described = claim.row, claim.described
    has_many_users = use is not VolumeUse.DATA and not claim.is_per_pod
    unshareable = usage.unshareable if has_many_users and not described.shared else ""
    size = ""
    if described.folder or not described.size:
        wanted_gib = math.ceil(GROWTH_FACTOR * usage.used_bytes / 2**30)
        size = max(descriptions.POOLED_SIZE, f"{wanted_gib}Gi", key=quantity.to_int)
    return VolumeConversion(
        row.name,
        claim.services,
        (row.machine, claim.group),
        is_shared=described.shared or (has_many_users and not unshareable),
        size=size if size and quantity.to_int(size) > quantity.to_int(row.size) else "",
        unshareable=unshareable,
    )


def _size_errors(claim: _MountedClaim, usage: ClaimUsage) -> Iterator[str]:
    row, is_stated = claim.row, claim.described.size and not claim.described.folder
    if is_stated and usage.used_bytes > FULL_SHARE * quantity.to_int(row.size):
        yield (
            f"{row.name} holds {phrases.size_text(usage.used_bytes)}, and its size of {row.size}"
            " would become a limit: deploy it with a larger driver_opts.size"
        )
