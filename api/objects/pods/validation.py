"""Validation of a whole Pod, for the API server and for the node agent's static pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.objects import field_support, first_request, metadata
from holdfast.api.objects.field_errors import FieldErrors, combine
from holdfast.api.objects.pods import containers, runtime_options
from holdfast.api.objects.pods import spec as pod_spec
from holdfast.api.objects.storage import fencing
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.errors import Cause
    from holdfast.api.kinds import Kind


def validate(pod: Any, errors: FieldErrors) -> None:
    """Validate a defaulted pod, except for the metadata rules that all kinds share."""
    pod_spec.validate(pod.spec, "spec", errors)
    fencing.validate(pod.metadata.annotations, "metadata", errors)
    first_request.validate(pod, "metadata", errors)
    runtime_options.validate(pod, "metadata", errors)
    containers.validate_images(pod.spec, errors)
    if pod.spec.nodeName and pod.spec.schedulingGates:
        errors.forbidden(
            "spec.nodeName", "cannot be set until all schedulingGates have been cleared"
        )


def check(kind: Kind, pod: Any) -> list[Cause]:
    """Return the errors that the API server would report for a new, defaulted pod.

    These are its invalid fields, including metadata, and its unsupported fields.
    """
    invalid, unsupported = FieldErrors(), FieldErrors()
    metadata.validate(pod.metadata, kind, names.subdomain, invalid)
    validate(pod, invalid)
    field_support.check(pod, unsupported)
    return combine(invalid, unsupported)
