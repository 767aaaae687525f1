"""Explains how the pods of a node in another federated cluster are reached.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.federation.peer_nodes import PeerRouting
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

_SUMMARIES: dict[str, str] = {
    PeerRouting.AUTO: "its pods are routed directly on a shared network, and otherwise tunnelled",
    PeerRouting.TUNNEL: "its pods are reached through the vxlan tunnel",
    PeerRouting.EXTERNAL: "its pods are routed by the network, not by Holdfast",
}


def diagnose(
    _context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Examine a PeerNode."""
    spec = entry.message.spec
    diagnosis = Diagnosis(summary=_SUMMARIES.get(spec.routing, ""))
    if spec.routing == PeerRouting.NONE:
        hint = f"correct the node {spec.nodeName} in the cluster {spec.member}"
        diagnosis.add(f"its pods are not routed, because {spec.message}", hint)
    return diagnosis
