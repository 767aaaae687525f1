"""Defaulting and validation of Machines and MaintenanceWindows.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.features.machines import machines, windows
from holdfast.api.messages import set_defaults
from holdfast.api.values import cron

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine, MaintenanceWindow
    from holdfast.api.objects.field_errors import FieldErrors

_REQUEST_BYTES_MAX = 16 << 10


def validate_machine(machine: Machine, errors: FieldErrors) -> None:
    """Validate a Machine's spec. Only the machine knows which actions its release has."""
    spec = machine.spec
    if spec.HasField("reboot"):
        _validate_word("spec.reboot.id", spec.reboot.id, 63, errors)
    if spec.HasField("request"):
        _validate_word("spec.request.id", spec.request.id, 253, errors)
        _validate_word("spec.request.action", spec.request.action, 63, errors)
        if spec.request.ByteSize() > _REQUEST_BYTES_MAX:
            errors.too_long("spec.request", _REQUEST_BYTES_MAX)
        if spec.request.action == machines.REBOOT and not spec.request.disruptive:
            errors.required("spec.request.disruptive", "a reboot is disruptive")


def _validate_word(path: str, value: str, bytes_max: int, errors: FieldErrors) -> None:
    if not value:
        errors.required(path)
    elif len(value) > bytes_max:
        errors.too_long(path, bytes_max)
    elif not re.fullmatch(r"[!-~]+", value):
        errors.invalid(path, value, "must be printable ASCII without spaces")


def default_window(window: MaintenanceWindow) -> None:
    """Fill in the duration and the time zone."""
    set_defaults(window.spec, durationMinutes=120, timeZone="UTC")


def validate_window(window: MaintenanceWindow, errors: FieldErrors) -> None:
    """Validate the days, the times and the time zone."""
    spec, seen = window.spec, set[str]()
    for index, day in enumerate(spec.days):
        errors.among(f"spec.days[{index}]", day, windows.DAYS)
        errors.unique(f"spec.days[{index}]", day, seen)
    if not re.fullmatch(r"([01][0-9]|2[0-3]):[0-5][0-9]", spec.start):
        errors.invalid("spec.start", spec.start, 'must be a time of day such as "03:00"')
    errors.between("spec.durationMinutes", spec.durationMinutes, 15, 1440)
    try:
        cron.zone(spec.timeZone)
    except ValueError:
        errors.invalid("spec.timeZone", spec.timeZone, "must be a time zone such as Europe/Berlin")
