"""Reports that an Ingress or HTTPRoute is in maintenance.

Its owner has asked for that, so it blocks no wait and raises no alert. Lists show it, because it is
easy to forget.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway import gateway, maintenance
from holdfast.api.features.gateway.ingress.annotations import parse_options, parse_route_options
from holdfast.api.features.gateway.ingress.classes import INGRESSES

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import Maintenance
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis


def check(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report the maintenance of a route that the built-in gateway serves, and how to end it."""
    if (settings := _maintenance_of(entry)) is not None:
        diagnosis.report(
            "InMaintenance",
            f"it is in maintenance, so {maintenance.effect(settings)}",
            "end the maintenance when you are done",
            maintenance.end_command(context.object_name(entry), entry.message.metadata),
            label="In maintenance",
            topic="maintenance",
            blocks=False,
            is_quiet=True,
        )


def _maintenance_of(entry: CacheEntry) -> Maintenance | None:
    annotations, resource = entry.message.metadata.annotations, entry.key.resource
    if gateway.MAINTENANCE_ANNOTATION not in annotations:
        return None
    if resource == INGRESSES:
        rule = parse_options(entry.message).rule
    else:
        rule = parse_route_options(annotations).rule
    return rule.maintenance if rule.HasField("maintenance") else None
