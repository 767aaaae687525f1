"""Defaulting and validation of BackupRepositories, BackupSchedules, Backups and Standbys.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import holdfast.api.features.backups.restic.layout as layout
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.standbys import StandbyPhase
from holdfast.api.messages import set_defaults
from holdfast.api.objects import labels
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.values import cron, names

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import (
        Backup,
        BackupHook,
        BackupRepository,
        BackupSchedule,
        BackupSpec,
    )
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.standbys.v1.standbys_pb2 import Standby


HOOKS_MAX = 100
SPEC_BYTES_MAX = 128 << 10
KEPT_DEFAULT = 7
KEPT_MAX = 10_000
_DAY_S = 86400

MAX_AGE_S_DEFAULT = 26 * 3600
MAX_AGE_S_MAX = 366 * 86400


def default_repository(repository: BackupRepository) -> None:
    """Fill in the sync period."""
    set_defaults(repository.spec, syncPeriodSeconds=60)


def validate_repository(repository: BackupRepository, errors: FieldErrors) -> None:
    """Validate the URL, the reference to the Secret, the sync period and direct access."""
    spec, secret = repository.spec, repository.spec.secretRef
    if not spec.url:
        errors.required("spec.url")
    elif problem := layout.url_problem(spec.url):
        errors.invalid_unquoted("spec.url", problem)  # A wrong URL may contain a password.
    errors.name("spec.secretRef.name", secret.name, names.subdomain(secret.name))
    errors.name("spec.secretRef.namespace", secret.namespace, names.label(secret.namespace))
    errors.between("spec.syncPeriodSeconds", spec.syncPeriodSeconds, 1, _DAY_S)


def validate_repository_update(
    old: BackupRepository, new: BackupRepository, errors: FieldErrors
) -> None:
    """Reject a change of the URL."""
    if old.spec.url != new.spec.url:
        errors.forbidden("spec.url", "is immutable: add a repository with a new name")


def default_backup(backup: Backup) -> None:
    """Fill in the time limits."""
    _default_spec(backup.spec)


def validate_backup(backup: Backup, errors: FieldErrors) -> None:
    """Validate the spec."""
    _validate_spec(backup.spec, "spec", errors)
    if schedule := backup.spec.schedule:
        errors.rule("spec.schedule", schedule, names.label(schedule))


def validate_backup_update(old: Backup, new: Backup, errors: FieldErrors) -> None:
    """Reject every change of the spec."""
    if old.spec != new.spec:
        errors.forbidden("spec", IMMUTABLE)


def default_schedule(schedule: BackupSchedule) -> None:
    """Fill in the retention and the template's time limits."""
    retention = schedule.spec.retention
    if not (retention.HasField("count") or retention.HasField("maxAgeSeconds")):
        retention.count = KEPT_DEFAULT
    _default_spec(schedule.spec.template)


def validate_schedule(schedule: BackupSchedule, errors: FieldErrors) -> None:
    """Validate the times, the retention and the template."""
    spec, retention = schedule.spec, schedule.spec.retention
    try:
        if not spec.schedule:
            errors.required("spec.schedule")
        elif cron.parse(spec.schedule).after(0) is None:
            errors.invalid("spec.schedule", spec.schedule, "no such date exists")
    except ValueError as error:
        errors.invalid("spec.schedule", spec.schedule, str(error))
    try:
        cron.zone(spec.timeZone)
    except ValueError as error:
        errors.invalid("spec.timeZone", spec.timeZone, str(error))
    if retention.HasField("count"):
        errors.between("spec.retention.count", retention.count, 1, KEPT_MAX)
    if retention.HasField("maxAgeSeconds"):
        path = "spec.retention.maxAgeSeconds"
        errors.between(path, retention.maxAgeSeconds, 1, 36500 * _DAY_S)
    _validate_spec(spec.template, "spec.template", errors)
    if spec.template.schedule:
        errors.forbidden("spec.template.schedule", "is set automatically")


def _default_spec(spec: BackupSpec) -> None:
    set_defaults(spec, activeDeadlineSeconds=_DAY_S, retrySeconds=300)
    for hook in spec.hooks:
        set_defaults(hook, timeoutSeconds=300)


def _validate_spec(spec: BackupSpec, path: str, errors: FieldErrors) -> None:
    if spec.ByteSize() > SPEC_BYTES_MAX:
        errors.too_long(path, SPEC_BYTES_MAX)
        return
    errors.name(f"{path}.repository", spec.repository, names.subdomain(spec.repository))
    namespaces: set[str] = set()
    for index, namespace in enumerate(spec.namespaces):
        errors.name(f"{path}.namespaces[{index}]", namespace, names.label(namespace))
        errors.unique(f"{path}.namespaces[{index}]", namespace, namespaces)
    for index, claim in enumerate(spec.excludedClaims):
        namespace, _, name = claim.partition("/")
        if names.label(namespace) or names.subdomain(name):
            errors.invalid(f"{path}.excludedClaims[{index}]", claim, "must be NAMESPACE/NAME")
    if len(spec.hooks) > HOOKS_MAX:
        errors.too_many(f"{path}.hooks", len(spec.hooks), HOOKS_MAX)
    for index, hook in enumerate(spec.hooks[:HOOKS_MAX]):
        _validate_hook(spec, hook, f"{path}.hooks[{index}]", errors)
        if any(earlier.name == hook.name for earlier in spec.hooks[:index]):
            errors.duplicate(f"{path}.hooks[{index}].name", hook.name)
    errors.between(f"{path}.maxPauseSeconds", spec.maxPauseSeconds, 0, 300)
    errors.between(f"{path}.activeDeadlineSeconds", spec.activeDeadlineSeconds, 1, 7 * _DAY_S)
    errors.between(f"{path}.retrySeconds", spec.retrySeconds, 0, _DAY_S)


def _validate_hook(spec: BackupSpec, hook: BackupHook, path: str, errors: FieldErrors) -> None:
    errors.name(f"{path}.name", hook.name, names.label(hook.name))
    namespace = backups.hook_namespace(spec, hook)
    errors.name(f"{path}.namespace", namespace, names.label(namespace))
    if namespace and spec.namespaces and namespace not in spec.namespaces:
        errors.invalid(f"{path}.namespace", namespace, "must be one of the backup's namespaces")
    if not (hook.selector.matchLabels or hook.selector.matchExpressions):
        errors.required(f"{path}.selector", "select the pods by label")
    labels.validate_selector(hook.selector, f"{path}.selector", errors)
    if hook.container:
        errors.rule(f"{path}.container", hook.container, names.label(hook.container))
    if not (hook.before or hook.after):
        errors.required(f"{path}.before", "set before, after or both")
    for field, command in (("before", hook.before), ("after", hook.after)):
        if command and not command[0]:
            errors.required(f"{path}.{field}[0]", "the program to run")
    errors.between(f"{path}.timeoutSeconds", hook.timeoutSeconds, 1, _DAY_S)


def default_standby(standby: Standby) -> None:
    """Fill in the age from which a backup is too old."""
    set_defaults(standby.spec, maxAgeSeconds=MAX_AGE_S_DEFAULT)


def validate_standby(standby: Standby, errors: FieldErrors) -> None:
    """Report the field errors of a Standby."""
    spec = standby.spec
    errors.name("spec.repository", spec.repository, names.subdomain(spec.repository))
    if spec.schedule:
        errors.rule("spec.schedule", spec.schedule, names.label(spec.schedule))
    for index, namespace in enumerate(spec.namespaces):
        errors.rule(f"spec.namespaces[{index}]", namespace, names.label(namespace))
    for old, new in sorted(spec.storageClasses.items()):
        errors.rule(f"spec.storageClasses[{old}]", new, names.subdomain(new))
    if not 1 <= spec.maxAgeSeconds <= MAX_AGE_S_MAX:
        errors.invalid("spec.maxAgeSeconds", spec.maxAgeSeconds, "must be from a second to a year")
    if spec.force and not spec.promote:
        errors.forbidden("spec.force", "needs spec.promote")


def validate_standby_update(old: Standby, new: Standby, errors: FieldErrors) -> None:
    """Reject a change of what is restored, and the reversal of a promotion."""
    for field in ("repository", "schedule", "namespaces", "storageClasses"):
        if getattr(old.spec, field) != getattr(new.spec, field):
            errors.forbidden(f"spec.{field}", IMMUTABLE)
    if old.status.phase in (StandbyPhase.PROMOTING, StandbyPhase.PROMOTED) and not new.spec.promote:
        errors.forbidden("spec.promote", "a promotion cannot be undone")
