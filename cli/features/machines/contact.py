"""Ask the control nodes what they know, with whichever of the machine's credentials are intact."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from holdfast.api.advice.member_rules import REMOVED
from holdfast.api.client import Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.cluster_pb2 import ClusterStatusReply, Member
from holdfast.cli.features.machines import cluster_calls
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.network import ip_families

ANSWER_S = 5.0


def own_credentials() -> Endpoint:
    """Return the administrator's credentials, or else the node's. Raises ApiError."""
    with contextlib.suppress(ApiError):
        return cluster_calls.as_admin()
    return cluster_calls.as_node()


def members_at(addresses: Sequence[str]) -> list[Member]:
    """Return the members that a control node at these addresses lists, if one has a leader."""
    with contextlib.suppress(ApiError):
        status = _status_at(addresses)
        return list(status.members) if status.leader else []
    return []


def is_serving(machine: MachineSettings) -> bool:
    """Return whether this machine's control node has a leader, votes, and is listed where it is."""
    own = ip_families.host_port(machine.address, machine.port)
    listed = [member for member in members_at([own]) if member.name == machine.name]
    return any(member.voter and own in member.endpoints for member in listed)


def reports_removal(machine: MachineSettings) -> bool:
    """Return whether this machine's control node says that it was removed from the cluster."""
    try:
        _status_at([ip_families.host_port(machine.address, machine.port)])
    except ApiError as error:
        return error.message == REMOVED
    return False


def _status_at(addresses: Sequence[str]) -> ClusterStatusReply:
    endpoint = replace(own_credentials(), addresses=tuple(addresses))
    return cluster_calls.call(endpoint, lambda client: client.status(ANSWER_S))
