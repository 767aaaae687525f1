"""What BackupRepositories, BackupSchedules and Backups mean, and how to show them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterator
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.identity import Identity
from holdfast.api.objects import conditions
from holdfast.api.values import times

if TYPE_CHECKING:
    from holdfast.api.authentication.v1.authentication_pb2 import UserInfo
    from holdfast.api.backups.v1.backups_pb2 import (
        Backup,
        BackupHook,
        BackupOmission,
        BackupRepository,
        BackupSchedule,
        BackupSkippedClaim,
        BackupSpec,
        BackupVolumeStatus,
    )
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.messages import ObjectView
    from holdfast.api.meta.v1.meta_pb2 import Condition

REPOSITORIES = "backuprepositories.holdfast.dev"
SCHEDULES = "backupschedules.holdfast.dev"
BACKUPS = "backups.holdfast.dev"

BY_REPOSITORY, BY_SCHEDULE = "repository", "schedule"
"""Cache indexes of Backups."""
BY_WORK, UNFINISHED, DELETED = "work", "unfinished", "deleted"
"""The cache index of the Backups that the leader must work on, and its two values."""
FINALIZER = "holdfast.dev/backup-data"
"""Keeps a deleted Backup until its data has been deleted from the repository."""
DELETE_DATA = "holdfast.dev/delete-data"
"""With the value "true", users may delete a completed Backup, and thereby its data."""
OFFER = "holdfast.dev/backup-repository"
"""The annotation of a Namespace that names the repository to which its team can take backups."""
TEAM_LABEL = "holdfast.dev/backup-of"
"""The label of a team's own Backups and schedule. Its value is the namespace."""
RELEASE_LABEL = "holdfast.dev/backup-before-release"
"""The label of a team's Backups that were taken before a release command."""
COPY_LABEL = "holdfast.dev/backup-for-copy"
"""The label of a team's Backups that were taken for `holdfast app copy`."""
GROUP_LABELS = frozenset((RELEASE_LABEL, COPY_LABEL))
"""The labels whose Backups expire apart from the team's others."""
TEAM_KEPT_MAX = 10
"""How many completed backups of a group without a schedule stay when a team begins another."""
CONSISTENT_PAUSE_S = 30
"""The longest pause of pods in a backup that sets no limit."""
SAVED_ANNOTATION = "holdfast.dev/last-backup"
OLD_S = 7 * 86400.0
"""The age from which a cluster's newest backup is too old, if no schedule says otherwise."""
CLAIM_ANNOTATION = "holdfast.dev/backup"
"""With the value "false", backups leave out the claim's data.

On a namespace, it declares that its data needs no backups, and on kube-system that none does.
"""
FIRST_S = 86400.0
"""The age by which a cluster or a claim should have its first backup."""

READY, HEALTHY, VERIFIED = "Ready", "Healthy", "Verified"
"""The condition types of a repository, a schedule and a backup."""
RECONCILING, COMPLETE, FAILED, STALLED = "Reconciling", "Complete", "Failed", "Stalled"
"""The condition types for a backup's progress, which are those of an Operation."""
INCOMPLETE, INCONSISTENT = "Incomplete", "Inconsistent"
"""What a completed backup is called if it lacks data, or has a volume that is not of one moment."""
RETRYING = "Retrying"
"""The reason of the condition Reconciling while a backup repeats a step that failed."""
DELETED, IN_USE, DELETION_FAILED = "Deleted", "InUse", "DeletionFailed"
"""The condition that is False while a backup's deletion is held up, and its two reasons."""
LOST_RESOURCES = "holdfast.dev/lost-resources"
"""On kube-system: the shipped CRDs that were deleted with users' objects, separated by commas."""


class BackupPhase(StrEnum):
    """The phase of a Backup."""

    PENDING = "Pending"
    RUNNING = "Running"
    COMPLETED = "Completed"
    FAILED = "Failed"


class BackupHookState(StrEnum):
    """The values of `status.hooks[].state`, in order. Each is stored before what it announces."""

    PREPARING = "Preparing"
    PREPARED = "Prepared"
    FINISHING = "Finishing"
    FINISHED = "Finished"


class BackupSkipReason(StrEnum):
    """Why a backup does not hold a claim's data."""

    EXCLUDED = "Excluded"
    NO_DATA = "NoData"
    DELETED = "Deleted"
    NOT_MOUNTED = "NotMounted"
    BLOCK_DEVICE = "BlockDevice"
    POPULATING = "Populating"
    LOST = "Lost"


_HARMLESS = (BackupSkipReason.EXCLUDED, BackupSkipReason.NO_DATA, BackupSkipReason.DELETED)


def is_finished(backup: Backup) -> bool:
    """Return whether the backup has completed or failed."""
    return backup.status.phase in (BackupPhase.COMPLETED, BackupPhase.FAILED)


def is_deleted(backup: Backup) -> bool:
    """Return whether the backup is being deleted."""
    return backup.metadata.HasField("deletionTimestamp")


def work(backup: Backup) -> str:
    """Return the backup's value in the `BY_WORK` index."""
    if not is_finished(backup):
        return UNFINISHED
    return DELETED if is_deleted(backup) else ""


def damage(backup: Backup) -> str:
    """Return the error of the last verification, or "" if there was none."""
    verified = conditions.condition(backup.status.conditions, VERIFIED)
    return verified.message if verified is not None and verified.status == "False" else ""


def is_usable(backup: Backup) -> bool:
    """Return whether the backup is completed, not being deleted, and not known to be damaged.

    It can be restored on request. To choose or to count backups, use `is_good`.
    """
    is_completed = backup.status.phase == BackupPhase.COMPLETED
    return is_completed and not is_deleted(backup) and not damage(backup)


def is_good(backup: Backup, namespace: str = "") -> bool:
    """Return whether the backup is usable, has all its data, and each volume of one moment (I21).

    With a namespace, the defects of other namespaces do not count.
    """
    return is_usable(backup) and not defects(backup, namespace)


def defects(backup: Backup, namespace: str = "") -> list[str]:
    """Return what is missing or inconsistent in a backup, or in one of its namespaces."""
    return [text for where, text in _defects(backup) if not namespace or where in ("", namespace)]


def defective_namespaces(backup: Backup) -> set[str]:
    """Return the namespaces that have defects in a backup. The name "" stands for all."""
    return {where for where, _ in _defects(backup)}


def _defects(backup: Backup) -> Iterator[tuple[str, str]]:
    for volume in backup.status.volumes:
        if not is_consistent(volume):
            yield volume.namespace, f"claim {volume.namespace}/{volume.claim}: {volume.warning}"
    for item in unprotected(backup):
        yield item.namespace, f"claim {item.namespace}/{item.claim} was skipped: {item.message}"
    for omission in unsaved_paths(backup):
        yield omission.namespace, f"{_omission_text(omission)} is not saved"


def is_consistent(volume: BackupVolumeStatus) -> bool:
    """Return whether a saved volume is of one moment, or a hook has prepared it."""
    return volume.pointInTime or bool(volume.hook) or not volume.warning


def grade(backup: Backup) -> str:
    """Return the phase, or for a completed backup with defects, `INCONSISTENT` or `INCOMPLETE`."""
    if backup.status.phase != BackupPhase.COMPLETED or not defects(backup):
        return backup.status.phase
    return INCOMPLETE if all(map(is_consistent, backup.status.volumes)) else INCONSISTENT


def defect_text(backup: Backup) -> str:
    """Return a sentence that names a backup and its first defect, or "" if it has none."""
    if not (found := defects(backup)):
        return ""
    more = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
    return f'backup "{backup.metadata.name}" is {grade(backup).lower()}: {found[0]}{more}'


def shown_phase(backup: Backup) -> str:
    """Return the `grade` for a table, which can also be Deleting or Damaged."""
    if is_deleted(backup):
        return "Deleting"
    return "Damaged" if damage(backup) else grade(backup)


def pause_limit_s(spec: BackupSpec) -> int:
    """Return how long a backup may pause pods."""
    return spec.maxPauseSeconds if spec.HasField("maxPauseSeconds") else CONSISTENT_PAUSE_S


def unreadable_reason(backup: Backup) -> str:
    """Return why nothing can be restored from the backup, or ""."""
    name, status = backup.metadata.name, backup.status
    if is_deleted(backup):
        return f'backup "{name}" is being deleted'
    if status.phase == BackupPhase.FAILED:
        return f'backup "{name}" failed: {status.message}'
    return "" if is_finished(backup) else f'backup "{name}" has not finished'


def taken_at(backup: Backup) -> int:
    """Return the Unix time of the backup's data, or of its creation if it has not started."""
    return backup.status.startTime.seconds or backup.metadata.creationTimestamp.seconds


def saved_at(kube_system: Namespace) -> float | None:
    """Return when `holdfast backup save` last succeeded, in Unix seconds, or None."""
    try:
        return float(
            times.parse_time(kube_system.metadata.annotations.get(SAVED_ANNOTATION, ""))[0]
        )
    except ValueError:
        return None


def are_waived(namespace: Namespace) -> bool:
    """Return whether a namespace is declared to need no backups, or by kube-system the cluster."""
    return namespace.metadata.annotations.get(CLAIM_ANNOTATION) == "false"


def age_order(backup: Backup) -> tuple[int, str]:
    """Return the key that sorts backups with the oldest first."""
    return taken_at(backup), backup.metadata.name


def failed_condition(message: Backup | BackupSchedule | BackupRepository) -> Condition | None:
    """Return the condition that says why a repository or a schedule does not work, or None."""
    watched = (item for item in message.status.conditions if item.type in (READY, HEALTHY))
    return next((item for item in watched if item.status == "False"), None)


def cluster_uid(view: ObjectView) -> str:
    """Return what `status.cluster` is in this cluster's backups. `view` is a view of the cache.

    Unlike the cluster ID, it survives `recover`, `store migrate` and `backup restore`.
    """
    entry = view.get("namespaces", "", "kube-system")
    return str(entry.message.metadata.uid) if entry else ""


def team_of(message: Backup | BackupSchedule) -> str:
    """Return the namespace of the team that made a backup or a schedule for itself, or ""."""
    return message.metadata.labels.get(TEAM_LABEL, "")


def is_requested(backup: Backup) -> bool:
    """Return whether a team took a backup on request, and not for a schedule, release or copy."""
    is_automatic = backup.spec.schedule or not GROUP_LABELS.isdisjoint(backup.metadata.labels)
    return bool(team_of(backup)) and not is_automatic


def missing_offer(namespace: str, repository: str = "") -> str:
    """Return the error for a team that has not been offered a repository."""
    return (
        "an administrator must first offer the repository: holdfast annotate namespace"
        f" {namespace} {OFFER}={repository or 'NAME'}"
    )


def schedule_history(view: ObjectView, schedule: BackupSchedule, cluster: str) -> list[Backup]:
    """Return the backups that a cluster made for a schedule in its repository, oldest first.

    A team's schedule has only the team's backups, so it can expire no others.
    """
    history = [
        entry.message
        for entry in view.by_index(BACKUPS, BY_SCHEDULE, schedule.metadata.name)
        if entry.message.spec.repository == schedule.spec.template.repository
        and entry.message.status.cluster in ("", cluster)
        and team_of(schedule) in ("", team_of(entry.message))
    ]
    return sorted(history, key=age_order)


def hook_namespace(spec: BackupSpec, hook: BackupHook) -> str:
    """Return the namespace of a hook's pods, or "" if the spec does not determine it."""
    return hook.namespace or (spec.namespaces[0] if len(spec.namespaces) == 1 else "")


def creator(user: UserInfo) -> Identity:
    """Return the identity that `status.creator` records."""
    extra = tuple((key, tuple(values.items)) for key, values in sorted(user.extra.items()))
    return Identity(user.username, tuple(user.groups), user.uid, extra)


def scope_text(spec: BackupSpec) -> str:
    """Return what a backup covers, for a table."""
    return ",".join(spec.namespaces) or "<cluster>"


def size_bytes(backup: Backup) -> int:
    """Return the size of the files in a backup."""
    return sum(volume.bytes for volume in backup.status.volumes)


def saved_volume(backup: Backup, namespace: str, claim: str) -> BackupVolumeStatus | None:
    """Return the entry of a claim whose data is in the backup, or None."""
    for volume in backup.status.volumes:
        if (volume.namespace, volume.claim) == (namespace, claim) and volume.snapshot:
            return volume
    return None


def unprotected(backup: Backup) -> list[BackupSkippedClaim]:
    """Return the skipped claims that may hold data which their owners expect in the backup."""
    return [skipped for skipped in backup.status.skipped if skipped.reason not in _HARMLESS]


def unsaved_paths(backup: Backup) -> list[BackupOmission]:
    """Return the omissions that may hold data which their owners expect in the backup."""
    from holdfast.api.features.backups import host_paths

    return list(filter(host_paths.is_unsaved, backup.status.omitted))


def omissions(backup: Backup) -> list[str]:
    """Return the data that a backup leaves out because it is not in a claim."""
    status = backup.status
    texts = list(map(_omission_text, status.omitted))
    unlisted = status.omittedCount - len(texts)
    return [*texts, f"{unlisted} more volumes"] if unlisted > 0 else texts


def _omission_text(item: BackupOmission) -> str:
    return f"{item.data} of {item.kind} {'/'.join(filter(None, (item.namespace, item.name)))}"


def left_out(backup: Backup) -> list[tuple[str, str]]:
    """Return the skipped claims and the omissions, each with its reason."""
    claims = [(f"{item.namespace}/{item.claim}", item.message) for item in backup.status.skipped]
    return claims + [(text, "only claims are saved") for text in omissions(backup)]


def warnings(backup: Backup) -> list[str]:
    """Return what a user should know about a backup although it did not fail, its defects first."""
    inexact = (volume for volume in backup.status.volumes if volume.pointInTime and volume.warning)
    return [
        *defects(backup),
        *backup.status.warnings,
        *(f"claim {volume.namespace}/{volume.claim}: {volume.warning}" for volume in inexact),
    ]


def shortcoming(backup: Backup, claims: Container[str]) -> str:
    """Return why a backup of one namespace does not hold these claims as of one moment, or ""."""
    if reason := unreadable_reason(backup):
        return reason
    problems = (
        damage(backup),
        *(
            f"{v.claim}: {v.warning}"
            for v in backup.status.volumes
            if not is_consistent(v) and v.claim in claims
        ),
        *(f"{item.claim}: {item.message}" for item in unprotected(backup) if item.claim in claims),
    )
    problem = next(filter(None, problems), "")
    return problem and f'backup "{backup.metadata.name}" is not reliable: {problem}'


def summary(backup: Backup) -> str:
    """Return in one line what is wrong with a backup or what it is doing, or ""."""
    if text := damage(backup) or backup.status.message:
        return text
    texts = warnings(backup)
    more = f" (and {len(texts) - 1} more warnings)" if len(texts) > 1 else ""
    return texts[0] + more if texts else ""
