"""The validation of ExportedServices.

What passes it also makes a valid Service and valid EndpointSlices, so a member that publishes bad
data cannot hold up the import of the other members' endpoints.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api import ip_families, names
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.federation import multicluster
from holdfast.api.objects import labels
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules import endpoints, services

if TYPE_CHECKING:
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService


def default(exported: ExportedService) -> None:
    """Fill in the defaults of a Service and of EndpointSlices."""
    service = core.Service(spec=exported.spec)
    services.default(service)
    exported.spec.CopyFrom(service.spec)
    for endpoint_slice in exported.slices:
        endpoints.default(endpoint_slice)


def validate(exported: ExportedService, errors: FieldErrors) -> None:
    """Validate an ExportedService."""
    errors.name("cluster", exported.cluster, names.label(exported.cluster))
    services.validate(core.Service(spec=exported.spec), errors)
    for index, family in enumerate(exported.spec.ipFamilies):
        errors.one_of(f"spec.ipFamilies[{index}]", family, (ip_families.IPV4, ip_families.IPV6))
    validate_metadata(exported, "", errors)
    if len(exported.slices) > multicluster.SLICES_MAX:
        errors.too_many("slices", len(exported.slices), multicluster.SLICES_MAX)
        return
    for index, endpoint_slice in enumerate(exported.slices):
        slice_errors = FieldErrors()
        endpoints.validate(endpoint_slice, slice_errors)
        errors += [replace(cause, field=f"slices[{index}].{cause.field}") for cause in slice_errors]


def validate_metadata(exported: ExportedService, prefix: str, errors: FieldErrors) -> None:
    """Validate the exported labels and annotations, whose paths start with `prefix`."""
    labels.validate(exported.exportedLabels, f"{prefix}exportedLabels", errors)
    labels.validate_annotations(
        exported.exportedAnnotations, f"{prefix}exportedAnnotations", errors
    )
