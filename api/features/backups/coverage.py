"""Finds the namespaces that have data, and how old the newest good backup of that data is.

`holdfast check` and the health rules share it. A file of `backup save` has no data, so it never
counts here.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.backups import backups, host_paths, restores
from holdfast.api.features.backups.backups import BackupSkipReason
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupSchedule
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import UnknownObject

WORKLOADS = ("deployments.apps", "statefulsets.apps")
"""The resources whose writable host paths count as data."""


class NamespaceData(NamedTuple):
    """A claim or a host path, or the least protected one of a namespace."""

    namespace: str
    created_at: int
    saved_at: int
    """When its newest good backup was taken, or 0. Both times are in Unix seconds."""

    @property
    def due_at(self) -> float:
        """When it needs a new backup, if no schedule says otherwise."""
        return self.saved_at + backups.OLD_S if self.saved_at else self.created_at + backups.FIRST_S


def survey(
    namespaces: Iterable[core.Namespace],
    all_claims: Iterable[core.PersistentVolumeClaim],
    workloads: Mapping[str, Iterable[UnknownObject]],
    own_backups: Iterable[Backup],
) -> list[NamespaceData]:
    """Return the data of each namespace that is due first, sorted by that time.

    `workloads` has the objects of `WORKLOADS`. Only the given namespaces are examined.
    """
    wanted = {item.metadata.name: item for item in namespaces if _needs_backups(item)}
    saved_at = _saved_at(own_backups)
    found = []
    for claim in all_claims:
        meta = claim.metadata
        if meta.namespace in wanted and _has_data(claim):
            taken_at = saved_at.get((meta.namespace, meta.name), 0)
            found.append(NamespaceData(meta.namespace, meta.creationTimestamp.seconds, taken_at))
    for resource, messages in workloads.items():
        for message in messages:
            meta = message.metadata
            if meta.namespace in wanted and _has_path(resource, message, wanted[meta.namespace]):
                found.append(NamespaceData(meta.namespace, meta.creationTimestamp.seconds, 0))
    first: dict[str, NamespaceData] = {}
    for data in sorted(found, key=lambda item: (item.due_at, item.namespace)):
        first.setdefault(data.namespace, data)
    return list(first.values())


def is_scheduled(namespace: str, schedules: Iterable[BackupSchedule]) -> bool:
    """Return whether an active schedule covers a namespace, and so reports its own delays."""
    covered = (item.spec.template.namespaces for item in schedules if not item.spec.suspend)
    return any(not names or namespace in names for names in covered)


def _needs_backups(namespace: core.Namespace) -> bool:
    meta = namespace.metadata
    is_template = template_namespaces.TEMPLATES_FOR in meta.labels
    return not (backups.are_waived(namespace) or is_template or meta.HasField("deletionTimestamp"))


def _has_data(claim: core.PersistentVolumeClaim) -> bool:
    meta = claim.metadata
    is_excluded = meta.annotations.get(backups.CLAIM_ANNOTATION) == "false"
    is_helper = restores.is_helper(meta.namespace, meta.name)
    return claims.is_bound(claim) and not (is_excluded or is_helper)


def _has_path(resource: str, message: UnknownObject, namespace: core.Namespace) -> bool:
    excluded = host_paths.excluded_paths(namespace.metadata.annotations)
    return any(host_paths.unsaved_paths(resource, message, excluded))


def _saved_at(own_backups: Iterable[Backup]) -> dict[tuple[str, str], int]:
    """Return when each claim was last in a good backup, or was left out of one on purpose."""
    times = {}
    for backup in sorted(filter(backups.is_usable, own_backups), key=backups.age_order):
        status, defective = backup.status, backups.defective_namespaces(backup)
        keys = [(volume.namespace, volume.claim) for volume in status.volumes]
        keys += [
            (item.namespace, item.claim)
            for item in status.skipped
            if item.reason == BackupSkipReason.EXCLUDED
        ]
        for namespace, claim in keys:
            if defective.isdisjoint(("", namespace)):
                times[namespace, claim] = backups.taken_at(backup)
    return times
