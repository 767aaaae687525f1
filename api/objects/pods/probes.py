"""Validation of probes and lifecycle hooks.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.name` reports that result as a field error, and also requires the value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.objects import intorstring
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

SCHEMES = ("HTTP", "HTTPS")

_SIGNALS = (
    "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT "
    "STOP SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ"
)
SIGNALS = (
    *(f"SIG{name}" for name in _SIGNALS.split()),
    "SIGRTMIN",
    *(f"SIGRTMIN+{number}" for number in range(1, 16)),
    *(f"SIGRTMAX-{number}" for number in range(14, 0, -1)),
    "SIGRTMAX",
)

_PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
_HOOKS = ("postStart", "preStop")
_NUMERIC_FIELDS = (
    "initialDelaySeconds",
    "timeoutSeconds",
    "periodSeconds",
    "successThreshold",
    "failureThreshold",
)


def validate_probes(
    container: Any, path: str, grace_s: int, errors: FieldErrors, *, init: bool
) -> None:
    """Validate a container's probes and hooks. Among init containers, only sidecars may have any.

    `grace_s` is the pod's terminationGracePeriodSeconds, and `init` is true for an init container.
    """
    if init and container.restartPolicy != "Always":
        for name in (*_PROBES, "lifecycle"):
            if container.HasField(name):
                detail = "may not be set for init containers without restartPolicy=Always"
                errors.forbidden(f"{path}.{name}", detail)
        return
    for name in _PROBES:
        if container.HasField(name):
            _probe(getattr(container, name), f"{path}.{name}", errors)
    for name in _HOOKS:
        if container.lifecycle.HasField(name):
            handler, hook_path = getattr(container.lifecycle, name), f"{path}.lifecycle.{name}"
            _one_handler(handler, hook_path, errors)
            if handler.HasField("sleep") and not 0 <= handler.sleep.seconds <= grace_s:
                detail = (
                    f"must be non-negative and less than terminationGracePeriodSeconds ({grace_s})"
                )
                errors.invalid(f"{hook_path}.sleep", handler.sleep.seconds, detail)


def stop_signal(container: core.Container, path: str, system: str, errors: FieldErrors) -> None:
    """Validate a container's stop signal. `system` is the pod's `os.name`."""
    field_path, signal = f"{path}.lifecycle.stopSignal", container.lifecycle.stopSignal
    if not system:
        errors.forbidden(field_path, "may not be set for containers with empty `spec.os.name`")
    elif signal not in SIGNALS:
        errors.unsupported(field_path, signal, SIGNALS)


def _one_handler(
    handler: core.ProbeHandler | core.LifecycleHandler, path: str, errors: FieldErrors
) -> None:
    handlers = [field.name for field, _ in handler.ListFields()]
    if not handlers:
        errors.required(path, "must specify a handler type")
    for name in handlers[1:]:
        errors.forbidden(f"{path}.{name}", "may not specify more than 1 handler type")
    if handlers:
        _handler(handler, handlers[0], path, errors)


def _probe(probe: core.Probe, path: str, errors: FieldErrors) -> None:
    _one_handler(probe.handler, path, errors)
    for field in _NUMERIC_FIELDS:
        if getattr(probe, field) < 0:
            errors.not_negative(f"{path}.{field}", getattr(probe, field))
    grace_path = f"{path}.terminationGracePeriodSeconds"
    if probe.HasField("terminationGracePeriodSeconds") and probe.terminationGracePeriodSeconds <= 0:
        errors.invalid(grace_path, probe.terminationGracePeriodSeconds, "must be greater than 0")
    if path.endswith("readinessProbe"):
        if probe.HasField("terminationGracePeriodSeconds"):
            detail = "must not be set for readinessProbes"
            errors.invalid(grace_path, probe.terminationGracePeriodSeconds, detail)
    elif probe.successThreshold != 1:
        errors.invalid(f"{path}.successThreshold", probe.successThreshold, "must be 1")


def _handler(handler: Any, name: str, path: str, errors: FieldErrors) -> None:
    if name == "exec":
        if not handler.exec.command:
            errors.required(f"{path}.exec.command")
    elif name == "httpGet":
        get = handler.httpGet
        if not get.path:
            errors.required(f"{path}.httpGet.path")
        _port(get.port, f"{path}.httpGet.port", errors)
        errors.one_of(f"{path}.httpGet.scheme", get.scheme, SCHEMES)
        for index, header in enumerate(get.httpHeaders):
            header_path = f"{path}.httpGet.httpHeaders[{index}].name"
            errors.name(header_path, header.name, names.header(header.name))
    elif name == "tcpSocket":
        _port(handler.tcpSocket.port, f"{path}.tcpSocket.port", errors)
    elif name == "grpc" and (violated_rule := names.port(handler.grpc.port)):
        errors.invalid(f"{path}.grpc.port", handler.grpc.port, violated_rule)


def _port(port: meta.IntOrString, path: str, errors: FieldErrors) -> None:
    if intorstring.is_text(port):
        errors.name(path, port.strVal, names.port_name(port.strVal) if port.strVal else "")
    elif violated_rule := names.port(port.intVal):
        errors.invalid(path, port.intVal, violated_rule)
