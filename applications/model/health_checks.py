"""Merge the health check of a service with that of its image, as Docker does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math

from holdfast.api.applications.v1.applications_pb2 import ApplicationService, HealthSettings
from holdfast.api.core.v1.core_pb2 import Probe
from holdfast.api.messages import copy_of
from holdfast.applications.model import descriptions

INTERVAL_S, TIMEOUT_S, RETRIES, START_INTERVAL_S = 30, 30, 3, 5
"""Docker's defaults."""
_COUNT_MAX = 2**31 - 1


def timed(settings: HealthSettings) -> Probe:
    """Return a probe without a handler.

    It has one period. That is the shorter of Docker's two, with failures for the same patience.
    """
    period_s = settings.intervalSeconds or INTERVAL_S
    if settings.startPeriodSeconds or settings.startIntervalSeconds:
        period_s = min(period_s, settings.startIntervalSeconds or START_INTERVAL_S)
    return Probe(
        periodSeconds=period_s,
        timeoutSeconds=settings.timeoutSeconds or TIMEOUT_S,
        failureThreshold=min(math.ceil(_patience_s(settings) / period_s), _COUNT_MAX),
    )


def start_s(settings: HealthSettings) -> int:
    """Return how long Docker waits before it calls a start a failure, or 0 without a period."""
    period_s = settings.startPeriodSeconds
    return period_s and min(period_s + _patience_s(settings), _COUNT_MAX)


def settings_of(service: ApplicationService) -> HealthSettings:
    """Return a service's settings, with the image's in place of those that it omits."""
    merged = copy_of(service.resolvedImage.healthSettings)
    for field, value in service.healthSettings.ListFields():
        if value:
            setattr(merged, field.name, value)
    return merged


def inherited_command(service: ApplicationService) -> list[str]:
    """Return the command of the image's check if a project's service runs that, or else []."""
    is_replaced = service.HasField("healthCheck") or service.http.healthPath
    if is_replaced or service.healthSettings.disabled or not descriptions.is_lasting(service):
        return []
    return [*service.resolvedImage.healthCheck]


def probe_of(service: ApplicationService) -> Probe | None:
    """Return the probe of a project's service, if any. Its command has yet to be filled in."""
    if inherited_command(service):
        return timed(settings_of(service))
    if not service.HasField("healthCheck"):
        return None
    probe = copy_of(service.healthCheck)
    if service.HasField("healthSettings"):
        probe.MergeFrom(timed(settings_of(service)))
    return probe


def is_checked(service: ApplicationService) -> bool:
    """Return whether anything shows that a service is healthy, as far as its image is known."""
    return bool(probe_of(service) is not None or service.HasField("http") or service.routes)


def _patience_s(settings: HealthSettings) -> int:
    return (settings.intervalSeconds or INTERVAL_S) * (settings.retries or RETRIES)
