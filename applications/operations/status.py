"""Ask a control node what runs of an application, and how full its volumes are.

The role `view` is enough. Every coroutine raises ApiError.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.client.caller import CALL_TIMEOUT_S
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.applications_pb2 import (
    REPORT_MACHINES,
    REPORT_STATES,
    ApplicationReport,
    ApplicationReportRequest,
)
from holdfast.applications.model.reports import SERVICE

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ReportedVolume, ReportPart
    from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
    from holdfast.applications.operations.client import ApplicationClient

DIAGNOSES_S = 120.0
"""How long a report may take for which the leader examines each service."""


async def report(
    application: ApplicationClient,
    *parts: ReportPart.ValueType,
    services: Sequence[str] = (),
    omit_forbidden: bool = False,
) -> ApplicationReport:
    """Return an application's services and workloads, and these parts of its report.

    `ApplicationReportRequest` describes the options.
    """
    request = ApplicationReportRequest(
        namespace=application.namespace,
        name=application.name,
        layout=application.layout.kind,
        parts=parts,
        services=services,
        omit_forbidden=omit_forbidden,
    )
    timeout_s = DIAGNOSES_S if {REPORT_STATES, REPORT_MACHINES} & {*parts} else CALL_TIMEOUT_S
    try:
        found: ApplicationReport = await application.client.unary(
            f"/{SERVICE}/Report", request, ApplicationReport.FromString, timeout_s=timeout_s
        )
    except ApiError as error:
        if error.reason is not Reason.METHOD_NOT_ALLOWED:
            raise
        message = "the control node is too old to report on an application: upgrade the cluster"
        raise ApiError(error.reason, message) from None
    return found


async def measure(
    application: ApplicationClient, volumes: Sequence[ReportedVolume]
) -> list[ClaimUsage]:
    """Return how full each volume is, or why that is unknown. Only their nodes can tell."""
    from holdfast.api.client import volume_usage
    from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage

    claims = [each.name for each in volumes]
    try:
        return await volume_usage.measure(application.client, application.namespace, claims)
    except ApiError as error:
        return [ClaimUsage(claim=name, unknown=error.message) for name in claims]


def percent_full(usage: ClaimUsage) -> int | None:
    """Return how much is taken of what limits a volume, rounded up as by `df`, if that is known."""
    total, free = usage.capacity_bytes, usage.available_bytes
    return -(-100 * (total - free) // total) if total else None
