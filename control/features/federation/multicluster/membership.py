"""Reads what multi-cluster Services need to know about the federation from the cache.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.federation import federation
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView


class ClusterSet(NamedTuple):
    """The members of the federation. All fields are empty if this cluster is in none."""

    name: str = ""
    """This cluster's name."""
    pod_ranges: tuple[str, ...] = ()
    """This cluster's pod ranges."""
    peers: frozenset[str] = frozenset()
    silent: frozenset[str] = frozenset()
    """The peers that do not answer, or that no longer list this cluster as a member. Their state is
    stored, so a new leader starts with the same ones."""


def cluster_set_of(view: ClusterView) -> ClusterSet:
    """Return the members that the cluster's FederationMembers describe."""
    members = [entry.message for entry in view.list(federation.RESOURCE)]
    local = federation.local_member(members)
    if local is None or local.metadata.HasField("deletionTimestamp"):
        return ClusterSet()
    reachable = {
        member.metadata.name: conditions.condition(member.status.conditions, federation.REACHABLE)
        for member in members
        if member is not local
    }
    silent = (
        name for name, condition in reachable.items() if condition and condition.status != "True"
    )
    return ClusterSet(
        local.metadata.name, tuple(local.spec.podCIDRs), frozenset(reachable), frozenset(silent)
    )
