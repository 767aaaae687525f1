"""The state metrics of the members of a federation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.federation import federation
from holdfast.control.monitoring.state.samples import StateFamily, StateKind

MEMBERS = StateKind(
    federation.RESOURCE,
    "holdfast_federationmember",
    "member",
    (
        StateFamily(
            "healthy",
            "Whether this cluster can work with the member.",
            lambda member: (("", int(federation.trouble_of(member) is None)),),
        ),
        StateFamily(
            "coordinator",
            "Whether this cluster follows the member as the coordinator.",
            lambda member: (("", int(member.status.coordinator)),),
        ),
    ),
)
