"""Explains a FederationMember for `holdfast why` and the dashboard.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation
from holdfast.api.kinds.cells import duration
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report why this cluster cannot work with a member, and what to do about it."""
    member, name = entry.message, entry.key.name
    role = "the coordinator" if member.status.coordinator else "a member"
    is_local, trouble = federation.is_local(member), federation.trouble_of(member)
    if trouble is None:
        if is_local and member.metadata.HasField("deletionTimestamp"):
            return Diagnosis(summary="it is this cluster, which is leaving the federation")
        state = "is this cluster" if is_local else "has not been reported as silent"
        return Diagnosis(summary=f"it is {role}, and {state}")
    diagnosis = Diagnosis()
    if trouble.status != "False":
        diagnosis.add(trouble.message)
        if not is_local:
            diagnosis.suggest(f"check that {name} reaches the coordinator, whose list it copies")
        return diagnosis
    silence = duration(context.now - trouble.lastTransitionTime.seconds)
    endpoints = ", ".join(member.spec.endpoints)
    diagnosis.add(
        f"it has been silent for {silence}: {trouble.message}",
        f"check that its control nodes run, and that this cluster's can connect to {endpoints}",
    )
    if member.status.coordinator:
        hint = "if it is gone for good, take over in a member that may coordinate"
        diagnosis.suggest(hint, "holdfast federation takeover")
    else:
        hint = "if it is gone for good, remove it in the coordinator"
        diagnosis.suggest(hint, f"holdfast federation remove {name}")
    return diagnosis
