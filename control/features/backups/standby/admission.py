"""Lets only administrators write a Standby, which restores objects with all permissions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.backups import standbys
from holdfast.api.features.backups.standbys import StandbyPhase
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.access.authorization import decide
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.standbys.v1.standbys_pb2 import Standby


class StandbyStrategy(Strategy):
    """Checks the writer of a Standby, and that its phase never moves back."""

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
        if formats.in_view(context.view) < formats.DATA_PROTECTION:
            message = f"standbys are unavailable {formats.until(formats.DATA_PROTECTION)}"
        elif not decide(context.caller, "*", "*.*", view=context.view).allowed:
            message = "a standby can write any object, so only a cluster administrator may write it"
        else:
            return
        raise ApiError(Reason.FORBIDDEN, message, standbys.RESOURCE, new.metadata.name)


STRATEGIES = {standbys.RESOURCE: StandbyStrategy()}
