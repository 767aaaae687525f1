"""Defaulting and validation of the kinds of alerting.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.features.alerts import alerts
from holdfast.api.kinds.declaration import KindRules
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.alerts.v1.alerts_pb2 import AlertConfiguration
    from holdfast.api.objects.field_errors import FieldErrors

_DEFAULTS = {"fireAfterSeconds": 60, "resolveAfterSeconds": 120, "burst": 25}
_DAY_S = 86400
_BURST_MAX = 100
_CIDRS_MAX = 100
_LINE_BYTES_MAX = 500


def default_configuration(configuration: AlertConfiguration) -> None:
    """Fill in the delays and the burst."""
    present = {field.name for field, _ in configuration.spec.ListFields()}
    for field in _DEFAULTS.keys() - present:
        setattr(configuration.spec, field, _DEFAULTS[field])


def _validate_configuration(configuration: AlertConfiguration, errors: FieldErrors) -> None:
    spec = configuration.spec
    _validate_line("spec.clusterName", spec.clusterName, errors, bytes_max=63)
    _validate_line("spec.dashboardURL", spec.dashboardURL, errors)
    if spec.dashboardURL and not re.fullmatch(
        r"https?://[\w.:\[\]-]+(/[\w./~%-]*)?", spec.dashboardURL
    ):
        errors.invalid("spec.dashboardURL", spec.dashboardURL, "must be like https://HOST[:PORT]")
    errors.between("spec.fireAfterSeconds", spec.fireAfterSeconds, 1, _DAY_S)
    errors.between("spec.resolveAfterSeconds", spec.resolveAfterSeconds, 1, _DAY_S)
    errors.between("spec.burst", spec.burst, 1, _BURST_MAX)
    if len(spec.allowedCIDRs) > _CIDRS_MAX:
        errors.too_many("spec.allowedCIDRs", len(spec.allowedCIDRs), _CIDRS_MAX)
    for index, cidr in enumerate(spec.allowedCIDRs[:_CIDRS_MAX]):
        errors.rule(f"spec.allowedCIDRs[{index}]", cidr, names.cidr(cidr))


def _configuration_name(name: str) -> str:
    return "" if name == alerts.CONFIGURATION_NAME else f'must be "{alerts.CONFIGURATION_NAME}"'


def _validate_alert(alert: alerts.AnyAlert, errors: FieldErrors) -> None:
    if not alert.spec.key:
        errors.required("spec.key")


def _validate_receiver(receiver: alerts.AnyReceiver, errors: FieldErrors) -> None:
    spec = receiver.spec
    if names.subdomain(spec.secretName):  # It may be the URL by mistake, so it is not quoted.
        errors.invalid_unquoted("spec.secretName", "must name the Secret that holds the URL")
    if spec.heartbeatSeconds and receiver.metadata.namespace:
        errors.forbidden("spec.heartbeatSeconds", "only a ClusterAlertReceiver gets heartbeats")
    elif spec.heartbeatSeconds:
        errors.between("spec.heartbeatSeconds", spec.heartbeatSeconds, 1, _DAY_S)


def _validate_silence(silence: alerts.AnySilence, errors: FieldErrors) -> None:
    spec = silence.spec
    if not spec.HasField("endTime"):
        errors.required("spec.endTime")
    if spec.namespace and silence.metadata.namespace:
        errors.forbidden("spec.namespace", "an AlertSilence applies to its own namespace")
    elif spec.namespace:
        errors.rule("spec.namespace", spec.namespace, names.label(spec.namespace))
    if spec.reason and not re.fullmatch(r"[A-Z][A-Za-z0-9]{0,127}", spec.reason):
        errors.invalid("spec.reason", spec.reason, "must be a code such as CrashLoopBackOff")
    for field in ("resource", "name", "comment"):
        _validate_line(f"spec.{field}", getattr(spec, field), errors)


def _validate_line(
    path: str, text: str, errors: FieldErrors, bytes_max: int = _LINE_BYTES_MAX
) -> None:
    if len(text.encode()) > bytes_max:
        errors.too_long(path, bytes_max)
    elif re.search(r"[\x00-\x1f\x7f-\x9f]", text):
        errors.invalid_unquoted(path, "must be one line without control characters")


BY_KIND = {
    "NamespaceAlert": KindRules(validate=_validate_alert),
    "AlertReceiver": KindRules(validate=_validate_receiver),
    "AlertSilence": KindRules(validate=_validate_silence),
    "AlertConfiguration": KindRules(
        default_configuration, _validate_configuration, name_rule=_configuration_name
    ),
}
"""The rules of each kind, which also apply to its cluster-scoped twin."""
