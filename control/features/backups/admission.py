"""Ties backups, restores and standbys to the permissions of their writers.

A backup copies Secrets and files, and runs commands in pods. Its creator must therefore be allowed
to do both in its namespaces. A schedule creates its Backups as the user who last changed its spec,
and without hooks once that user is gone (see `ownership`). A repository decides where control nodes
and agents write, so it needs these permissions in all namespaces.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.backups import backups, restores, standbys
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.features.backups.standbys import StandbyPhase
from holdfast.api.identity import ADMINS, Identity
from holdfast.api.objects import conditions
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.storage import claims
from holdfast.api.values import names
from holdfast.control.access.authorization import decide
from holdfast.control.features.backups import protection
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite

if TYPE_CHECKING:
    from holdfast.api.backups.v1 import backups_pb2
    from holdfast.api.backups.v1.backups_pb2 import Backup, BackupRepository, BackupSchedule
    from holdfast.api.standbys.v1.standbys_pb2 import Standby
    from holdfast.control.controllers.reconcile import ClusterView

SET_BY = "holdfast.dev/set-by"
"""Names who set a team's schedule, so that another user can take it over with the same spec."""
_PATH = f"metadata.annotations[{restores.SOURCE_CLAIM}]"


class StandbyStrategy(Strategy):
    """Lets only administrators write a Standby, and checks that its phase never moves back."""

    checks_permissions = True

    def before_create(self, new: Standby, context: RequestContext) -> None:
        super().before_create(new, context)
        new.status.phase = StandbyPhase.FOLLOWING

    def validate_status(self, new: Standby, old: Standby, context: RequestContext) -> list[Cause]:
        errors, phases = FieldErrors(), list[str](StandbyPhase)
        if not context.caller.is_controller:
            errors.forbidden("status", "only Holdfast writes it")
        elif new.status.phase not in phases[phases.index(old.status.phase) :]:
            errors.forbidden("status.phase", "a promotion cannot be undone")
        return errors

    def admit(self, new: Standby, old: Standby | None, context: RequestContext) -> None:
        if old is not None and new.spec == old.spec:
            return
        if not decide(context.caller, "*", "*.*", view=context.view).allowed:
            message = "a standby can write any object, so only a cluster administrator may write it"
            raise ApiError(Reason.FORBIDDEN, message, standbys.RESOURCE, new.metadata.name)


class _BackupKindStrategy(Strategy):
    """What repositories, schedules and Backups have in common."""

    checks_permissions = True

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if ADMINS not in context.caller.groups:  # Its members can impersonate anyone anyway.
            errors.forbidden("status", "only Holdfast writes it")
        return errors


class BackupRepositoryStrategy(_BackupKindStrategy):
    """Lets only those write a repository's spec who could back up the whole cluster."""

    def admit(
        self, new: BackupRepository, old: BackupRepository | None, context: RequestContext
    ) -> None:
        if old is None or new.spec != old.spec:
            _admit(backups.REPOSITORIES, new.metadata.name, (), context)


class BackupScheduleStrategy(_BackupKindStrategy):
    """Records who last changed a schedule's spec."""

    def allocate(
        self, new: BackupSchedule, old: BackupSchedule | None, context: RequestContext
    ) -> list[StoreWrite]:
        if old is None or new.spec != old.spec or _is_taken_over(new, old, context):
            _record_creator(new.status, context.caller)
        return []

    def admit(
        self, new: BackupSchedule, old: BackupSchedule | None, context: RequestContext
    ) -> None:
        if old is not None and new.spec == old.spec and not _is_taken_over(new, old, context):
            return
        _admit(backups.SCHEDULES, new.metadata.name, new.spec.template.namespaces, context)
        if old is not None:  # The new retention also applies to the existing backups.
            _admit(backups.SCHEDULES, new.metadata.name, old.spec.template.namespaces, context)
        if not backups.team_of(new):  # A team's schedule expires only the team's backups.
            _admit_history(new.metadata.name, context)


class BackupStrategy(_BackupKindStrategy):
    """Records who creates a Backup, and keeps it until its data has been deleted."""

    def before_create(self, new: Backup, context: RequestContext) -> None:
        if backups.FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(backups.FINALIZER)
        if context.caller.is_controller and new.status.id:
            return  # The backup was found in its repository.
        super().before_create(new, context)
        status = new.status
        status.phase = BackupPhase.PENDING
        conditions.set_condition(
            status.conditions, backups.RECONCILING, "True", context.now, BackupPhase.PENDING
        )
        # A schedule whose author is gone must not gain the controller's right to save the CA's key.
        is_orphan = context.caller.is_controller and new.spec.schedule
        _record_creator(status, Identity(context.caller.name) if is_orphan else context.caller)

    def before_update(self, new: Backup, old: Backup) -> None:
        super().before_update(new, old)
        if not backups.is_deleted(old) and backups.FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(backups.FINALIZER)  # A replaced manifest lacks it.

    def check_delete(self, old: Backup, context: RequestContext) -> None:
        """Keep data from `delete backups --all`, which may be meant for another tool's Backups."""
        name = old.metadata.name
        repository = context.view.get(backups.REPOSITORIES, "", old.spec.repository)
        loses_data = (
            old.status.phase == BackupPhase.COMPLETED
            and not backups.is_deleted(old)
            and repository is not None
            and not repository.message.spec.readOnly
        )
        is_confirmed = old.metadata.annotations.get(backups.DELETE_DATA) == "true"
        if loses_data and not is_confirmed and not context.caller.is_controller:
            message = (
                f'deleting backup "{name}" also deletes its data in the repository: run `holdfast'
                f" backup delete {name}`, or first set the annotation {backups.DELETE_DATA}=true"
            )
            raise ApiError(Reason.FORBIDDEN, message, backups.BACKUPS, name)

    def admit(self, new: Backup, old: Backup | None, context: RequestContext) -> None:
        _admit_owners(new, old, context)
        if old is not None:
            return
        _admit(backups.BACKUPS, new.metadata.name, new.spec.namespaces, context)
        if not new.spec.schedule:
            return
        # A new backup makes the schedule's older ones expire.
        caller, name = context.caller, new.spec.schedule
        entry = context.view.get(backups.SCHEDULES, "", name)
        if entry is None or entry.message.status.creator.username != caller.name:
            decision = decide(caller, "update", backups.SCHEDULES, name=name, view=context.view)
            if not decision.allowed:
                message = f"spec.schedule needs the permission to change it: {decision.reason}"
                raise ApiError(Reason.FORBIDDEN, message, backups.BACKUPS, new.metadata.name)


def _is_taken_over(new: BackupSchedule, old: BackupSchedule, context: RequestContext) -> bool:
    """Return whether a team's schedule changes hands although its spec stays the same."""
    if backups.team_of(new) != backups.team_of(old):
        return True
    is_renewed = new.metadata.annotations.get(SET_BY) != old.metadata.annotations.get(SET_BY)
    return is_renewed and not context.caller.is_controller


def _admit_history(schedule: str, context: RequestContext) -> None:
    """Raise ApiError unless the caller could have made the backups that the schedule can expire.

    They may come from an earlier schedule of the same name, with other namespaces.
    """
    entries = context.view.by_index(backups.BACKUPS, backups.BY_SCHEDULE, schedule)
    examples = {tuple(entry.message.spec.namespaces): entry.key.name for entry in entries}
    for namespaces, name in examples.items():
        try:
            _admit(backups.SCHEDULES, schedule, namespaces, context)
        except ApiError as error:
            message = f'a schedule of this name could expire the backup "{name}": {error.message}'
            raise ApiError(Reason.FORBIDDEN, message, backups.SCHEDULES, schedule) from None


def _admit_owners(new: Backup, old: Backup | None, context: RequestContext) -> None:
    """Raise ApiError if the caller may not delete a Backup, but has the garbage collector do so."""
    owners, name = new.metadata.ownerReferences, new.metadata.name
    if old is None or not owners or owners == old.metadata.ownerReferences:
        return
    decision = decide(context.caller, "delete", backups.BACKUPS, name=name, view=context.view)
    if not decision.allowed:
        message = f"metadata.ownerReferences needs the permission to delete it: {decision.reason}"
        raise ApiError(Reason.FORBIDDEN, message, backups.BACKUPS, name)


def _admit(resource: str, name: str, namespaces: Sequence[str], context: RequestContext) -> None:
    """Raise ApiError unless the caller may back up the namespaces. None means all of them."""
    if problem := permission_problem(context.caller, namespaces, context.view):
        raise ApiError(Reason.FORBIDDEN, problem, resource, name)


def permission_problem(caller: Identity, namespaces: Sequence[str], view: ClusterView) -> str:
    """Return why a user may not back up these namespaces, or "". None means all of them."""
    for namespace in namespaces or ("",):
        for decision in (
            decide(caller, "list", "secrets", namespace=namespace, view=view),
            decide(caller, "create", "pods", namespace=namespace, subresource="exec", view=view),
        ):
            if not decision.allowed:
                message = "backups need the permissions to list Secrets and to exec in pods"
                return f"{message}: {decision.reason}"
    return ""


def _record_creator(
    status: backups_pb2.BackupStatus | backups_pb2.BackupScheduleStatus, caller: Identity
) -> None:
    status.ClearField("creator")
    status.creator.username = caller.name
    if caller.uid:
        status.creator.uid = caller.uid
    status.creator.groups.extend(caller.groups)
    for key, values in caller.extra:
        status.creator.extra.get_or_create(key).items.extend(values)


STRATEGIES = {
    backups.REPOSITORIES: BackupRepositoryStrategy(),
    backups.SCHEDULES: BackupScheduleStrategy(),
    backups.BACKUPS: BackupStrategy(),
    standbys.RESOURCE: StandbyStrategy(),
}


def register(admission: AdmissionRegistry) -> None:
    """Add the strategies of this feature's kinds, and check the claims that restore a backup."""
    admission.add_strategies(STRATEGIES)
    plugin = AdmissionPlugin(validate=admit_claim, validate_status=source_changes)
    admission.add_plugin([claims.CLAIMS], plugin)
    protection.register(admission)


def admit_claim(
    new: PersistentVolumeClaim, old: PersistentVolumeClaim | None, context: RequestContext
) -> None:
    """Raise ApiError unless the caller may write this claim's source.

    The built-in controllers create claims from templates that anyone in a namespace can write, so
    their claims can only come from that same namespace.
    """
    if not claims.backup_of(new):
        return
    namespace, name = restores.source_claim(new)
    errors = FieldErrors()
    if old is not None:
        errors += source_changes(new, old)
    elif names.label(namespace) or names.subdomain(name):
        text = new.metadata.annotations.get(restores.SOURCE_CLAIM, "")
        errors.invalid(_PATH, text, "must be NAMESPACE/NAME of a claim in the backup")
    elif new.spec.volumeMode == "Block":
        errors.forbidden("spec.volumeMode", "a backup holds files, and cannot fill a block device")
    elif claims.BIND_COMPLETED in new.metadata.annotations:
        path = f"metadata.annotations[{claims.BIND_COMPLETED}]"
        errors.forbidden(path, "a new claim from a backup is bound only when it has its data")
    if errors:
        raise invalid("PersistentVolumeClaim", new.metadata.name, errors)
    if old is None and (denial := _denial(new, namespace, name, context)):
        raise ApiError(Reason.FORBIDDEN, denial, claims.CLAIMS, new.metadata.name)


def source_changes(new: PersistentVolumeClaim, old: PersistentVolumeClaim) -> list[Cause]:
    """Return the error for a changed source. A status update can change annotations too."""
    errors = FieldErrors()
    if claims.backup_of(old) and restores.source_claim(old) != restores.source_claim(new):
        errors.forbidden(_PATH, "the source of a claim is immutable")
    return errors


def _denial(
    claim: PersistentVolumeClaim, namespace: str, name: str, context: RequestContext
) -> str:
    """Return why the caller may not restore the claim `name` of `namespace`, or ""."""
    if context.caller.is_controller:
        if namespace == claim.metadata.namespace:
            return ""
        return (
            "a claim from a template can only be restored from its own namespace: create the claim"
            " yourself"
        )
    # The role `view` may read claims, but not what is in them.
    for resource, object_name in ((claims.CLAIMS, name), ("secrets", "")):
        decision = decide(
            context.caller,
            "get",
            resource,
            namespace=namespace,
            name=object_name,
            view=context.view,
        )
        if not decision.allowed:
            return (
                f'restoring data of the namespace "{namespace}" needs the permission to read its'
                f" claims and Secrets: {decision.reason}"
            )
    return ""
