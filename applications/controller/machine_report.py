"""Add to a report where an application is, and what the loss of each machine would do.

Only the leader can, because it asks the scheduler. A caller who may not list nodes thereby learns
the names of those that the application needs, and what `ReportedCluster` counts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.features.backups import backups
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import readiness, taints
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.storage import claims, replicated
from holdfast.applications.controller import machine_rows
from holdfast.applications.controller.machine_rows import MachineDuties, VolumePlace
from holdfast.control.scheduler import filters
from holdfast.control.store.replicated.members import MemberRole
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.read import iterate_in_slices

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport, ReportedCluster
    from holdfast.applications.controller.footprints import ApplicationFootprint
    from holdfast.control.cache import Cache
    from holdfast.control.planning.planner import Planner
    from holdfast.control.store.replicated.members import MemberStatus


class MachineReporter(NamedTuple):
    """Makes the part REPORT_MACHINES."""

    cache: Cache
    planner: Planner
    members: Callable[[], Sequence[MemberStatus]]
    needs_majority: bool = True
    """False with etcd, where any one control node can lead."""

    async def add_to(self, report: ApplicationReport, application: ApplicationFootprint) -> None:
        """Fill in the machines, and the places of the services and volumes. Raises ApiError."""
        used = {claim for each in application.services for claim in each.claims}
        volumes = await self._places(application.namespace, used | {v.name for v in report.volumes})
        duties = await self._duties(report.cluster)
        _add_places(report, application, volumes)
        forecast, slices = await self.planner.losses(), Slices()
        tasks = (each.next_run for each in application.services if each.next_run is not None)
        runs = {(pod.metadata.namespace, pod.metadata.name): pod for pod in tasks}
        homes = {name for each in application.services for name in each.pods}
        homes.update(application.ports, (place.machine for place in volumes.values()))
        homes.update(name for pod in runs.values() for name in filters.named_nodes(pod.spec) or ())
        for name in sorted(duties):
            await slices.pause()
            absences = {}
            if name in homes:
                needed = (each for each in application.services if each.depends_on(name))
                wanted = {key for each in needed for key in each.pods[name]}
                absences = await forecast.without(name, wanted, runs) if wanted or runs else {}
            row = machine_rows.row_of(duties[name], application, volumes, absences)
            if name in homes or row.outages or row.hosts_lost or row.host_addresses:
                report.machines.append(row)

    async def _places(self, namespace: str, wanted: Iterable[str]) -> dict[str, VolumePlace]:
        places, cache, slices = {}, self.cache, Slices()
        for name in wanted:
            await slices.pause()
            claim = cache.get(claims.CLAIMS, namespace, name)
            if claim and (entry := cache.get(claims.VOLUMES, "", claim.message.spec.volumeName)):
                volume = entry.message
                is_shared = any(mode.endswith("Many") for mode in volume.spec.accessModes)
                machine = node_of(volume)
                places[name] = VolumePlace(
                    machine, replicated.is_replicated(volume), is_shared and not machine
                )
        if not places:
            return places
        async for saved in iterate_in_slices(cache.list(backups.BACKUPS)):
            backup = saved.message
            if namespace not in backup.status.namespaces or not backups.is_good(backup, namespace):
                continue
            repository = cache.get(backups.REPOSITORIES, "", backup.spec.repository)
            is_directory = bool(repository and repository.message.spec.url.startswith("/"))
            taken_at = backups.taken_at(backup)
            for each in backup.status.volumes:
                place = places.get(each.claim) if each.namespace == namespace else None
                if place and each.snapshot and place.backup_at < taken_at:
                    places[each.claim] = place._replace(
                        backup_at=taken_at, is_backup_in_directory=is_directory
                    )
        return places

    async def _duties(self, cluster: ReportedCluster) -> dict[str, MachineDuties]:
        """Return the duties of each machine, and count them in `cluster`."""
        nodes = {e.key.name: e.message async for e in iterate_in_slices(self.cache.list("nodes"))}
        gateways = {name for name, node in nodes.items() if _is_gateway(node)}
        voters = [each for each in self.members() if each.role is MemberRole.VOTER]
        working = {each.member.name for each in voters if each.replicating}
        spare = len(working) - (len(voters) // 2 + 1 if self.needs_majority else 1)
        can_stop: dict[str, bool] = {}
        if pool := self.cache.get(*replicated.POOL_KEY):
            status = pool.message.status
            cluster.pool_phase = status.phase or "Creating"
            cluster.pool_available_bytes = status.data.availableBytes
            serving = {each.disk.node for each in status.disks} | {m.node for m in status.monitors}
            serving -= {name for name, node in nodes.items() if taints.is_dead(node)}
            can_stop = dict.fromkeys(serving, False)
            can_stop |= {each.name: each.okToStop for each in status.nodes if each.name in serving}
        names = nodes.keys() | working
        cluster.machines, cluster.gateways = len(names), len(gateways)
        cluster.nodes = sum(map(_takes_pods, nodes.values()))
        cluster.control_nodes, cluster.can_spare_control_node = len(working), spare > 0
        return {
            name: MachineDuties(
                name,
                frozenset(each.address for each in nodes.get(name, Node()).status.addresses),
                is_control_node=name in working,
                is_needed_for_leader=name in working and spare <= 0,
                is_only_gateway=gateways == {name},
                is_in_pool=name in can_stop,
                is_needed_for_pool=not can_stop.get(name, True),
            )
            for name in names
        }


def _is_gateway(node: Node) -> bool:
    return node.metadata.labels.get(GATEWAY_NODE_LABEL) == "true" and readiness.node_ready(node)


def _takes_pods(node: Node) -> bool:
    is_open = not node.spec.unschedulable and not taints.find_untolerated(node.spec.taints, ())
    return is_open and readiness.node_ready(node)


def _add_places(
    report: ApplicationReport, application: ApplicationFootprint, volumes: Mapping[str, VolumePlace]
) -> None:
    footprints = {each.name: each for each in application.services}
    for service in (each for each in report.services if each.name in footprints):
        own = footprints[service.name]
        service.machines.extend(sorted(own.pods))
        if own.replicas > 1 and len(own.pods) == 1 and report.cluster.nodes > 1:
            held = (name for name in own.claims & volumes.keys() if not volumes[name].is_shared)
            service.held_by.extend(sorted(held))
    for volume in (each for each in report.volumes if each.name in volumes):
        place = volumes[volume.name]
        volume.machine, volume.is_replicated = place.machine, place.is_replicated
        volume.is_shared = place.is_shared
