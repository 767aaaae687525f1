"""Refuses Applications and releases until they are migrated, and the releases of 0.4.0 for good.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import identity, release
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.objects import old_releases
from holdfast.applications.controller.migration import stored_plans
from holdfast.applications.model import kinds
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.control.registry.drafts import RequestContext

MIGRATION = identity.for_controller("application-migration")
"""The identity of the migration's writes."""


def _require_migration(_new: object, old: object, context: RequestContext) -> None:
    is_migrated = formats.is_migrated(context.view, formats.APPLICATIONS)
    if old is None and not is_migrated and context.caller != MIGRATION:
        message = "the applications are being migrated from an earlier data format: try again soon"
        raise ApiError(Reason.FORBIDDEN, message)


def _refuse_old_release(new: Secret, old: Secret | None, context: RequestContext) -> None:
    """Refuse a new release Secret, which nothing would carry out, unless a restore writes it."""
    if new.type != old_releases.TYPE or old is not None:
        return
    is_copy = RESTORED_FROM in new.metadata.annotations or context.caller.is_system_component
    if not is_copy or stored_plans.read(new) is None:
        raise ApiError(
            Reason.FORBIDDEN,
            "this `holdfast` is too old to change an application, and has changed none: upgrade it"
            f" to {release.BASE_VERSION}, which the cluster runs",
        )


def register(admission: AdmissionRegistry) -> None:
    """Add the plugins."""
    admission.add_plugin(
        (kinds.APPLICATIONS, kinds.RELEASES), AdmissionPlugin(mutate=_require_migration)
    )
    admission.add_plugin(("secrets",), AdmissionPlugin(mutate=_refuse_old_release))
