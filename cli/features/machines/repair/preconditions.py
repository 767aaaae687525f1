"""Find out from this machine, without relying on the API, which advice can work."""

from __future__ import annotations

import contextlib
import socket

from holdfast.api.advice.member_rules import VoterCount
from holdfast.api.advice.recovery_steps import Precondition
from holdfast.api.errors import ApiError, Reason
from holdfast.api.local.recovery_files import PEER_HINTS
from holdfast.cli.features.machines import cluster_calls, contact, host, layout
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.network import host_addresses, ip_families

_CONNECT_S = 1.5


def survey() -> set[Precondition]:
    """Return the preconditions that hold.

    A machine without any credentials cannot tell, and has to assume that the others work.
    """
    try:
        machine, endpoint = host.stored_settings(), contact.own_credentials()
    except ApiError:
        machine = None
    if machine is None:
        return {Precondition.INSTALLED, Precondition.QUORUM, Precondition.OTHER_MEMBER}
    holds, has_leader = {Precondition.INSTALLED, Precondition.CREDENTIALS}, False
    try:
        status = cluster_calls.call(endpoint, lambda client: client.status(contact.ANSWER_S))
        has_leader = bool(status.leader)
    except ApiError as error:
        if error.reason is Reason.UNAUTHORIZED:  # Only a member that has caught up says so.
            holds, has_leader = {Precondition.INSTALLED}, True
    return holds | count_voters(machine).preconditions(has_leader=has_leader)


def _other_hosts(machine: MachineSettings) -> list[str]:
    """Return one address of each other control node that this machine has heard of."""
    hints = layout.CONTROL_DIR / PEER_HINTS
    hosts = set(hints.read_text().split() if hints.exists() else ())
    with contextlib.suppress(ApiError):
        hosts.update(map(ip_families.host_of, contact.own_credentials().addresses))
    others = [each for each in sorted(hosts) if not host_addresses.is_local(each)]
    return [each for each in others if _kind_of(each) == _kind_of(machine.address)]


def _kind_of(address: str) -> tuple[bool, bool]:
    """Return what distinguishes the addresses of one member."""
    return ":" in address, ip_families.is_public_ipv4(address)


def count_voters(machine: MachineSettings) -> VoterCount:
    """Count the control nodes, and those that accept a connection. This machine's own does."""
    own, others = int(machine.is_control), _other_hosts(machine)
    answering = sum(_accepts(other, machine.port) for other in others)
    return VoterCount(len(others) + own, answering + own, machine.values["store"] == "raft")


def _accepts(address: str, port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((address, port), _CONNECT_S):
        return True
    return False
