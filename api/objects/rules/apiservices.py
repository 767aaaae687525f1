"""Defaulting and validation of APIServices.

Source: pkg/apis/apiregistration in kube-aggregator.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.objects.webhook_client_config import HTTPS
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService, APIServiceSpec
    from holdfast.api.objects.field_errors import FieldErrors

RESOURCE = "apiservices.apiregistration.k8s.io"
_PRIORITIES_MAX = {"groupPriorityMinimum": 20000, "versionPriority": 1000}
_STATUSES = ("True", "False", "Unknown")


def name_of(group: str, version: str) -> str:
    """Return the required name of the APIService for a group version."""
    return f"{version}.{group}"


def default(item: APIService) -> None:
    """Default the Service's port to 443."""
    if item.spec.HasField("service") and not item.spec.service.HasField("port"):
        item.spec.service.port = HTTPS


def validate(item: APIService, errors: FieldErrors) -> None:
    """Validate an APIService, except for its status."""
    spec = item.spec
    if item.metadata.name != (name := name_of(spec.group, spec.version)):
        message = f'must be spec.version, a dot and spec.group: "{name}"'
        errors.invalid("metadata.name", item.metadata.name, message)
    if spec.group or spec.version != "v1":
        errors.name("spec.group", spec.group, names.subdomain(spec.group))
    errors.rule("spec.version", spec.version, names.label_1035(spec.version))
    for field, maximum in _PRIORITIES_MAX.items():
        if not 0 < (value := getattr(spec, field)) <= maximum:
            errors.invalid(f"spec.{field}", value, f"must be between 1 and {maximum}")
    if spec.HasField("service"):
        _validate_aggregated(spec, errors)
        return
    if spec.caBundle:
        errors.invalid("spec.caBundle", f"{len(spec.caBundle)} bytes", "needs spec.service")
    if spec.insecureSkipTLSVerify:
        errors.invalid("spec.insecureSkipTLSVerify", True, "needs spec.service")


def validate_status(item: APIService, errors: FieldErrors) -> None:
    """Validate an APIService's conditions."""
    for index, condition in enumerate(item.status.conditions):
        errors.among(f"status.conditions[{index}].status", condition.status, _STATUSES)


def _validate_aggregated(spec: APIServiceSpec, errors: FieldErrors) -> None:
    for field in ("namespace", "name"):
        if not getattr(spec.service, field):
            errors.required(f"spec.service.{field}")
    if broken := names.port(spec.service.port):
        errors.invalid("spec.service.port", spec.service.port, f"port is not valid: {broken}")
    if spec.insecureSkipTLSVerify and spec.caBundle:
        errors.invalid("spec.insecureSkipTLSVerify", True, "cannot be set with spec.caBundle")
    # An aggregated server may not replace a built-in API: controllers, agents and gRPC clients
    # would keep using the stored objects, while kubectl would see the aggregated ones.
    if any((kind.group, kind.version) == (spec.group, spec.version) for kind in kinds.served()):
        errors.forbidden("spec.service", "the control nodes serve this API themselves")
