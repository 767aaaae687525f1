"""Decides how a restored cluster goes on with the backups of its original.

A restore suspends the schedules and leaves the repositories read-only, because the original may
still run (I14). `holdfast backup resume` carries out what `plan` returns, and `why` proposes that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restore.objects import RESTORED_FROM, JsonObject, annotation
from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRepository, BackupSchedule
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

WAS_SUSPENDED = "holdfast.dev/was-suspended"
"""The annotation of a restored schedule that its original had suspended, and that stays so."""
COMMAND = "holdfast backup resume"


@dataclass(frozen=True, slots=True)
class BackupSetup:
    """The objects that decide where a cluster takes its backups."""

    cluster: str
    """This cluster, as `status.cluster` of a Backup names it."""
    repositories: Mapping[str, BackupRepository]
    stored: Mapping[str, Backup]
    """The backups in those repositories, by name."""
    schedules: Sequence[BackupSchedule]
    namespaces: Sequence[Namespace]


@dataclass(frozen=True, slots=True)
class Resumption:
    """The changes after which the backups go on."""

    repositories: Sequence[str]
    """The repositories to make writable."""
    schedules: Mapping[str, str]
    """The schedules to resume, each with its repository."""
    offers: Mapping[str, str]
    """The namespaces whose teams get a repository again, each with that repository."""


def is_waiting(schedule: BackupSchedule) -> bool:
    """Return whether only its restore has suspended a schedule, and nobody has changed it since."""
    meta = schedule.metadata
    is_restored = RESTORED_FROM in meta.annotations and meta.generation <= 1
    return schedule.spec.suspend and is_restored and WAS_SUSPENDED not in meta.annotations


def record_suspension(tree: JsonObject, saved: JsonObject) -> None:
    """Mark a rewritten schedule if a user, and not an earlier restore, had suspended it."""
    is_untouched = annotation(saved, RESTORED_FROM) and saved["metadata"].get("generation", 1) <= 1
    if not saved["spec"].get("suspend"):
        tree["metadata"]["annotations"].pop(WAS_SUSPENDED, None)
    elif not is_untouched:
        tree["metadata"]["annotations"][WAS_SUSPENDED] = "true"


def has_broken_offer(namespace: Namespace, offered: BackupRepository | None) -> bool:
    """Return whether a restored namespace's team cannot write to the repository `offered` to it."""
    annotations = namespace.metadata.annotations
    is_restored_offer = RESTORED_FROM in annotations and bool(annotations.get(backups.OFFER))
    return is_restored_offer and (offered is None or offered.spec.readOnly)


def plan(setup: BackupSetup, repository: str = "") -> Resumption:
    """Return how to resume all backups, in `repository` or else where the original took them.

    Raises ApiError if a repository is missing, or if the original is seen to use it still.
    """
    schedules = {
        item.metadata.name: _target(setup, item.metadata, item.spec.template.repository, repository)
        for item in setup.schedules
        if is_waiting(item)
    }
    offers = {}
    for item in setup.namespaces:
        offered = item.metadata.annotations.get(backups.OFFER, "")
        if has_broken_offer(item, setup.repositories.get(offered)):
            offers[item.metadata.name] = _target(setup, item.metadata, offered, repository)
    used = sorted({*schedules.values(), *offers.values()})
    locked = [name for name in used if setup.repositories[name].spec.readOnly]
    return Resumption(locked, schedules, offers)


def _target(setup: BackupSetup, restored: ObjectMeta, former: str, chosen: str) -> str:
    """Return the repository for a restored object that names the repository `former`."""
    origin = setup.stored.get(restored.annotations.get(RESTORED_FROM, ""))
    name = chosen or former
    if not chosen and former not in setup.repositories and origin is not None:
        name = origin.spec.repository  # `restore --from` has added it under another name.
    if name not in setup.repositories:
        message = f'there is no repository "{name}": add it, or name another with --repository'
        raise ApiError(Reason.NOT_FOUND, message)
    if origin is None or origin.status.cluster == setup.cluster:
        return name
    is_locked = setup.repositories[name].spec.readOnly
    for backup in setup.stored.values():
        is_original = backup.status.cluster == origin.status.cluster
        is_later = backups.taken_at(backup) > restored.creationTimestamp.seconds
        if is_locked and is_original and is_later and backup.spec.repository == name:
            message = (
                "the original cluster has written to the repository since this restore, at"
                f" {times.time_text(backups.taken_at(backup))}: add a repository for this cluster,"
                f" and run `{COMMAND} --repository NAME`"
            )
            raise ApiError(Reason.CONFLICT, message)
    return name
