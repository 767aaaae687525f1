"""Defaulting and validation of Operations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.operations.operations import PODS_MAX
from holdfast.api.objects import labels
from holdfast.api.objects.pods.probes import SIGNALS
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.objects.field_errors import FieldErrors
    from holdfast.api.operations.v1.operations_pb2 import Operation, OperationSpec

STOP, CONTINUE = "Stop", "Continue"
SPEC_BYTES_MAX = 128 << 10
_WEEK_S = 7 * 86400
_NUMBERS = {
    "parallelism": (1, 100),
    "activeDeadlineSeconds": (3600, _WEEK_S),
    "timeoutSeconds": (300, _WEEK_S),
}
"""The default and the maximum of each number that must be positive."""


def default(operation: Operation) -> None:
    """Fill in the limits and the failure policy."""
    spec = operation.spec
    for field, (value, _) in _NUMBERS.items():
        if not spec.HasField(field):  # type: ignore[arg-type]
            setattr(spec, field, value)
    spec.failurePolicy = spec.failurePolicy or STOP


def validate(operation: Operation, errors: FieldErrors) -> None:
    """Validate the choice of pods, the action and the limits."""
    spec = operation.spec
    if not (spec.selector.matchLabels or spec.selector.matchExpressions or spec.podNames):
        errors.required("spec.selector", "select the pods by label, or list them in spec.podNames")
    labels.validate_selector(spec.selector, "spec.selector", errors)
    if len(spec.podNames) > PODS_MAX:
        errors.too_many("spec.podNames", len(spec.podNames), PODS_MAX)
    for index, name in enumerate(spec.podNames[:PODS_MAX]):
        errors.name(f"spec.podNames[{index}]", name, names.subdomain(name))
    if spec.container:
        errors.rule("spec.container", spec.container, names.label(spec.container))
    _validate_action(spec, errors)
    for field, (_, maximum) in _NUMBERS.items():
        errors.between(f"spec.{field}", getattr(spec, field), 1, maximum)
    errors.one_of("spec.failurePolicy", spec.failurePolicy, (STOP, CONTINUE))
    errors.not_negative("spec.ttlSecondsAfterFinished", spec.ttlSecondsAfterFinished)
    if not spec.cancel and spec.ByteSize() > SPEC_BYTES_MAX:
        errors.too_long("spec", SPEC_BYTES_MAX)


def _validate_action(spec: OperationSpec, errors: FieldErrors) -> None:
    actions = [field for field in ("command", "restart", "signal") if getattr(spec, field)]
    if not actions:
        errors.required("spec.command", "set one of command, restart and signal")
    elif len(actions) > 1:
        errors.forbidden(f"spec.{actions[1]}", f"cannot be combined with spec.{actions[0]}")
    if spec.keepFiles and not spec.restart:
        errors.forbidden("spec.keepFiles", "needs spec.restart")
    if spec.command and not spec.command[0]:
        errors.required("spec.command[0]", "the program to run")
    if spec.signal and spec.signal not in SIGNALS:
        errors.invalid("spec.signal", spec.signal, "must be the name of a signal, such as SIGHUP")


def validate_update(old: Operation, new: Operation, errors: FieldErrors) -> None:
    """Reject every change of the spec, except cancelling."""
    for field in new.spec.DESCRIPTOR.fields_by_name:
        is_same = getattr(new.spec, field) == getattr(old.spec, field)
        if field == "ttlSecondsAfterFinished":  # 0 differs from no value.
            is_same &= new.spec.HasField("ttlSecondsAfterFinished") == old.spec.HasField(
                "ttlSecondsAfterFinished"
            )
        if field != "cancel" and not is_same:
            errors.forbidden(f"spec.{field}", "is immutable: create an Operation with a new name")
