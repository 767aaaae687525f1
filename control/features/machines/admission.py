"""Lets only Holdfast write the status of a Machine, on which the safety of reboots depends.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.machines import machines
from holdfast.api.identity import ADMINS
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine


class MachineStrategy(Strategy):
    """Protects the status, and the record of a reboot that is about to happen."""

    checks_permissions = True

    def before_create(self, new: Machine, context: RequestContext) -> None:
        if not context.caller.is_controller:
            super().before_create(new, context)

    def admit(self, new: Machine, old: Machine | None, context: RequestContext) -> None:
        is_changed = new.spec.request != old.spec.request if old else new.spec.HasField("request")
        if is_changed and ADMINS not in context.caller.groups:
            message = f"spec.request runs as root, so only the group {ADMINS} may change it"
            raise ApiError(Reason.FORBIDDEN, message, machines.RESOURCE, new.metadata.name)

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if ADMINS not in context.caller.groups:
            errors.forbidden("status", "only Holdfast writes the status of a Machine")
        return errors

    def check_delete(self, old: Machine, context: RequestContext) -> None:
        name = old.metadata.name
        if context.caller.is_controller:
            return
        if machines.is_rebooting(old) and context.view.get("nodes", "", name):
            message = f"machine {name} is rebooting: run `holdfast reboot --cancel {name}` first"
            raise ApiError(Reason.CONFLICT, message, machines.RESOURCE, name)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy of Machines."""
    admission.add_strategies({machines.RESOURCE: MachineStrategy()})
