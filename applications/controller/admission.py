"""Records who requests a release, and keeps anyone from acting with another's permissions (I15).

A release writes as its author, so only the API server names that author, and only the leader writes
a status. A later release builds on the record of an earlier one. So whoever creates a release with
a status, as a restore does, must be allowed to write all that a release can.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.identity import ADMINS
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.values import names as name_rules
from holdfast.applications.controller import (
    application_status,
    authorship,
    retention,
    workload_admission,
)
from holdfast.applications.controller.application_status import OPTION_FIELDS, OPTIONS
from holdfast.applications.controller.authorship import CONTROLLER, GENERATION, REPEATS
from holdfast.applications.controller.migration import admission as migration
from holdfast.applications.controller.release_writes import with_phase
from holdfast.applications.model import kinds, names, ownership, records
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationRelease

NAME_MAX = 63
"""The longest name of an Application, which is the value of a label."""
_ORPHAN = "orphan"


class _LeaderStatusStrategy(Strategy):
    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if ADMINS not in context.caller.groups:  # Its members can impersonate anyone anyway.
            errors.forbidden("status", "only Holdfast writes it")
        return errors


class ApplicationReleaseStrategy(_LeaderStatusStrategy):
    """Ties a release to its author's permissions."""

    def before_create(self, new: ApplicationRelease, context: RequestContext) -> None:
        meta, caller = new.metadata, context.caller
        if not name_rules.label_value(new.spec.application):
            meta.labels.update({records.APPLICATION: new.spec.application})
        if new.status.phase or (caller != CONTROLLER and new.spec.HasField("author")):
            _prepare_saved(new, context)
            return
        new.ClearField("status")
        new.status.phase, new.status.since.seconds = ReleasePhase.QUEUED, int(context.now)
        if caller != CONTROLLER:
            new.spec.author.CopyFrom(authorship.user_info_of(caller))
            for key in (GENERATION, REPEATS):
                meta.annotations.pop(key, None)
        author = authorship.identity_of(new.spec.author)
        if author.is_system_component or not author.name:
            # A controller that copies objects must not lend its permissions.
            message = "only a user can request a release"
            new.status.CopyFrom(with_phase(new.status, ReleasePhase.REFUSED, context.now, message))

    def before_update(self, new: ApplicationRelease, old: ApplicationRelease) -> None:
        super().before_update(new, old)
        if not new.spec.HasField("author"):
            new.spec.author.CopyFrom(old.spec.author)
        for values, stored, keys in (
            (new.metadata.labels, old.metadata.labels, (records.APPLICATION,)),
            (new.metadata.annotations, old.metadata.annotations, (GENERATION, REPEATS)),
        ):
            for key in keys:
                values.pop(key, None)
            values.update({key: stored[key] for key in keys if key in stored})

    def admit(
        self, new: ApplicationRelease, old: ApplicationRelease | None, context: RequestContext
    ) -> None:
        if old is not None:
            return
        namespace, name = new.metadata.namespace, new.spec.application
        _check_name(name, "spec.application", new)
        application = context.view.get(kinds.APPLICATIONS, namespace, name)
        if application is not None and retention.is_being_removed(application.message):
            raise ApiError(Reason.CONFLICT, f'the application "{name}" is being deleted')
        others = context.view.by_index(
            kinds.RELEASES, kinds.APPLICATION_INDEX, f"{namespace}/{name}"
        )
        waiting = sum(not records.is_finished(entry.message) for entry in others)
        if new.status.number:
            _authorize_everything(namespace, context, "create", "update", "delete")
            if waiting:
                message = f'the history of the application "{name}" cannot change during a release'
                raise ApiError(Reason.CONFLICT, message)
        is_exempt = records.is_finished(new) or REPEATS in new.metadata.annotations
        if waiting >= records.UNFINISHED_MAX and not is_exempt:
            raise ApiError(
                Reason.FORBIDDEN,
                f'the application "{name}" has {waiting} unfinished releases, which is the limit.'
                f" See: holdfast get applicationreleases -n {namespace}",
            )


def _prepare_saved(release: ApplicationRelease, context: RequestContext) -> None:
    """End a release that is restored or copied. Its command must not run on other data."""
    status = release.status
    if records.is_finished(release):
        return
    phase = ReleasePhase.FAILED if status.number else ReleasePhase.REFUSED
    message = "it was unfinished when the backup was taken"
    message = message if status.phase else "a new release must not name its author"
    status.CopyFrom(with_phase(status, phase, context.now, message))


class ApplicationStrategy(_LeaderStatusStrategy):
    """Keeps one Application for each site or project, and lets its objects go with it."""

    def before_create(self, new: Application, context: RequestContext) -> None:
        if retention.FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(retention.FINALIZER)
        # The first release, a restore and the migration create it with a status.
        if new.status.lastPhase or new.status.observedGeneration:
            new.status.ClearField("author")
            new.status.observedGeneration = 1
        else:
            new.ClearField("status")
            new.status.author.CopyFrom(authorship.user_info_of(context.caller))

    def before_update(self, new: Application, old: Application) -> None:
        super().before_update(new, old)
        is_kept = retention.FINALIZER in old.metadata.finalizers
        is_kept = is_kept and not old.metadata.HasField("deletionTimestamp")
        if is_kept and retention.FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(retention.FINALIZER)

    def spec_changed(self, new: Application, old: Application) -> bool:
        return _is_request(new, old)

    def admit(self, new: Application, old: Application | None, context: RequestContext) -> None:
        errors = FieldErrors()
        for word in application_status.options_of(new):
            errors.one_of(f"metadata.annotations[{OPTIONS}]", word, tuple(OPTION_FIELDS))
        if old is None:
            _check_name(new.metadata.name, "metadata.name", new)
            for other in context.view.list(kinds.APPLICATIONS, new.metadata.namespace):
                is_namesake = other.key.name != new.metadata.name
                owners = map(ownership.owner_of, (other.message.spec, new.spec))
                if is_namesake and len({*owners}) == 1:
                    cause = f'the Application "{other.key.name}" has this layout and name'
                    errors.invalid("spec.name", new.spec.name, cause)
        if errors:
            raise invalid("Application", new.metadata.name, errors)

    def check_delete(self, old: Application, context: RequestContext) -> None:
        _authorize_everything(old.metadata.namespace, context, "delete")

    def mark_deleted(self, new: Application) -> None:
        finalizers = new.metadata.finalizers
        if _ORPHAN in finalizers and retention.FINALIZER in finalizers:
            finalizers.remove(retention.FINALIZER)


def _is_request(new: Application, old: Application) -> bool:
    options = map(application_status.options_of, (new, old))
    return new.spec != old.spec or not {*next(options)} <= {*next(options)}


def _record_author(new: Application, old: Application | None, context: RequestContext) -> None:
    if old is None or not _is_request(new, old):
        return
    if context.caller == CONTROLLER:
        new.status.observedGeneration = old.metadata.generation + 1
    else:
        new.status.author.CopyFrom(authorship.user_info_of(context.caller))


def _check_name(name: str, path: str, subject: Application | ApplicationRelease) -> None:
    if len(name) > NAME_MAX:
        errors = FieldErrors()
        errors.too_long(path, NAME_MAX)
        raise invalid(subject.DESCRIPTOR.name, subject.metadata.name, errors)


def _authorize_everything(namespace: str, context: RequestContext, *verbs: str) -> None:
    """Raise ApiError unless the caller may do this to all kinds that a release writes."""

    def needed() -> Iterator[authorship.Access]:
        for kind in names.API_VERSIONS:
            # No release deletes a claim.
            allowed = (verb for verb in verbs if (verb, kind) != ("delete", names.CLAIM))
            yield from ((verb, records.resource_of(kind), "") for verb in allowed)

    authorship.authorize(context.view, context.caller, namespace, needed())


def register(admission: AdmissionRegistry) -> None:
    """Add the strategies of Applications and their releases, and the rules of their workloads."""
    admission.add_strategies(
        {kinds.APPLICATIONS: ApplicationStrategy(), kinds.RELEASES: ApplicationReleaseStrategy()}
    )
    admission.add_plugin((kinds.APPLICATIONS,), AdmissionPlugin(mutate=_record_author))
    workload_admission.register(admission)
    migration.register(admission)
