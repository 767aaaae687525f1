"""Refuses Applications and releases until they are migrated, and the releases of 0.4.0 for good.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import identity, release
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import kinds
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.objects import old_releases
from holdfast.api.objects.release_marks import APPLICATION
from holdfast.control.migrations.applications import stored_plans
from holdfast.control.migrations.applications.stored_plans import AUTHOR, INFO, STATE
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.control.registry.drafts import RequestContext

MIGRATION = identity.for_controller("application-migration")
"""The identity of the migration's writes."""


def _require_format(_new: object, old: object, context: RequestContext) -> None:
    if old is not None or formats.is_migrated(context.view, formats.APPLICATIONS):
        return
    if formats.in_view(context.view) < formats.APPLICATIONS:
        until = formats.until(formats.APPLICATIONS)
        raise ApiError(
            Reason.FORBIDDEN, f"applications keep running, but cannot be changed {until}"
        )
    if context.caller != MIGRATION:
        message = "the applications are being migrated: `holdfast upgrade finish` waits for that"
        raise ApiError(Reason.FORBIDDEN, message)


def _guard_old_release(new: Secret, old: Secret | None, context: RequestContext) -> None:
    """After `upgrade rollback`, a leader of 0.4.0 would act as the author that a Secret names."""
    if new.type != old_releases.TYPE:
        return
    if old is not None:
        for values, stored, keys in (
            (new.metadata.labels, old.metadata.labels, (APPLICATION, old_releases.UNFINISHED)),
            (new.metadata.annotations, old.metadata.annotations, (INFO, STATE, AUTHOR)),
        ):
            for key in keys:
                values.pop(key, None)
            values.update({key: stored[key] for key in keys if key in stored})
        return
    is_copy = RESTORED_FROM in new.metadata.annotations or context.caller.is_system_component
    if not is_copy or (saved := stored_plans.read(new)) is None:
        raise ApiError(
            Reason.FORBIDDEN,
            "this `holdfast` is too old to change an application, and has changed none: upgrade it"
            f" to {release.BASE_VERSION}, which the cluster runs",
        )
    if saved.is_interrupted:  # Its command must not run on data from another moment.
        message = saved.message or "it was unfinished when the backup was taken"
        new.metadata.annotations[STATE] = stored_plans.interrupted_state(saved, message)
        new.metadata.labels.pop(old_releases.UNFINISHED, None)


def register(admission: AdmissionRegistry) -> None:
    """Add the plugins."""
    admission.add_plugin(
        (kinds.APPLICATIONS, kinds.RELEASES), AdmissionPlugin(mutate=_require_format)
    )
    admission.add_plugin(("secrets",), AdmissionPlugin(mutate=_guard_old_release))
