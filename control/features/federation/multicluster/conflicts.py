"""Merges the exports of one Service from several clusters, by the rules of KEP-1645.

The oldest export decides every property but the ports, of which there is the union. Every member
has the same exports, so all reach the same result.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.rules.services import HEADLESS

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import ServicePort
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService

_PROPERTIES: Mapping[str, tuple[str, Callable[[ExportedService], object]]] = {
    "TypeConflict": ("whether it is headless", lambda export: export.spec.clusterIP == HEADLESS),
    "PortConflict": (
        "the ports",
        lambda export: {
            (port.name, port.protocol, port.port, port.appProtocol) for port in export.spec.ports
        },
    ),
    "SessionAffinityConflict": ("sessionAffinity", lambda export: export.spec.sessionAffinity),
    "SessionAffinityConfigConflict": (
        "sessionAffinityConfig",
        lambda export: export.spec.sessionAffinityConfig,
    ),
    "InternalTrafficPolicyConflict": (
        "internalTrafficPolicy",
        lambda export: export.spec.internalTrafficPolicy,
    ),
    "TrafficDistributionConflict": (
        "trafficDistribution",
        lambda export: export.spec.trafficDistribution,
    ),
    "IPFamilyConflict": ("the IP families", lambda export: set(export.spec.ipFamilies)),
    "LabelsConflict": ("exportedLabels", lambda export: dict(export.exportedLabels)),
    "AnnotationsConflict": ("exportedAnnotations", lambda export: dict(export.exportedAnnotations)),
}
"""For each reason of the condition Conflict: the property's name in messages, and its value."""


class MergedService(NamedTuple):
    """One Service as the whole federation sees it."""

    exports: Sequence[ExportedService]
    """At least one, oldest first."""
    ports: Sequence[ServicePort]

    @property
    def oldest(self) -> ExportedService:
        """The export that wins conflicts."""
        return self.exports[0]

    @property
    def is_headless(self) -> bool:
        """Whether the Service has no ClusterSet IP."""
        return self.oldest.spec.clusterIP == HEADLESS

    def families(self, supported: Sequence[str]) -> list[str]:
        """Return the `supported` IP families of the oldest export that has any of them."""
        for export in self.exports:
            if families := [family for family in export.spec.ipFamilies if family in supported]:
                return list(dict.fromkeys(families))
        return []


class ExportConflict(NamedTuple):
    """The reason and message of the condition Conflict."""

    reason: str
    message: str


def merge(exports: Iterable[ExportedService]) -> MergedService:
    """Merge the exports. A port whose name or number an older port has is left out."""
    ordered = sorted(exports, key=lambda export: (export.exportTime.seconds, export.cluster))
    by_name: dict[str, ServicePort] = {}
    numbers: set[tuple[str, int]] = set()
    for export in ordered:
        for port in export.spec.ports:
            if port.name not in by_name and (port.protocol, port.port) not in numbers:
                by_name[port.name] = port
                numbers.add((port.protocol, port.port))
    return MergedService(ordered, list(by_name.values()))


def conflict_of(merged: MergedService) -> ExportConflict | None:
    """Return how the exports differ, or None if they agree."""
    differences = {}
    for reason, (title, value_of) in _PROPERTIES.items():
        value = value_of(merged.oldest)
        if clusters := [export.cluster for export in merged.exports if value_of(export) != value]:
            differences[reason] = f"{title} in {', '.join(clusters)}"
    if not differences:
        return None
    message = (
        f"The oldest export, in {merged.oldest.cluster}, takes precedence. Others differ from it: "
        + "; ".join(differences.values())
    )
    return ExportConflict(",".join(differences), message)
