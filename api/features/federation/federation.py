"""The names that belong to a federation of clusters, and lookups of its FederationMembers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.identity import FEDERATION_MEMBERS, FEDERATION_PREFIX, Identity
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.meta.v1.meta_pb2 import Condition

RESOURCE = "federationmembers.holdfast.dev"
MEMBERS_MAX = 32
ENDPOINTS_MAX = 32
GRACE_PERIOD_S = 3
"""The default of `spec.gracePeriodSeconds`."""
REACHABLE = "Reachable"
"""The type of a FederationMember's condition."""
FINALIZER = "holdfast.dev/federation"
"""Keeps this cluster's own FederationMember until the leader has cleaned up after leaving."""
LOCAL_INDEX = "local"
"""The cache index that has this cluster's own FederationMember under the value "true"."""


def identity_of(name: str) -> Identity:
    """Return the identity of a member in the other clusters.

    It is not in `system:authenticated`, so that it gains nothing from what a cluster grants to all
    of its own users.
    """
    return Identity(FEDERATION_PREFIX + name, (FEDERATION_MEMBERS,))


def is_local(member: FederationMember) -> bool:
    """Return whether the object stands for the cluster that stores it."""
    return member.spec.HasField("membership")


def trouble_of(member: FederationMember) -> Condition | None:
    """Return the member's Reachable condition if it reports a problem, or else None."""
    reachable = conditions.condition(member.status.conditions, REACHABLE)
    return reachable if reachable is not None and reachable.message else None


def local_member(members: Iterable[FederationMember]) -> FederationMember | None:
    """Return this cluster's own object, or None if the cluster is in no federation."""
    return next(filter(is_local, members), None)
