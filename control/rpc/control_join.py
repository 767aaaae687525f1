"""The leader's side of adding a control node to the cluster, as a Raft learner.

The new node presents a control join token and receives the cluster CA with its private key, which
makes this the most sensitive reply in the API. A retry with the same member ID gets the same reply
and adds no member. The joining node generates that ID itself, so that it can repeat the same
request after any failure.
"""

from __future__ import annotations

import re
from collections.abc import Callable

import structlog

from holdfast.api import release
from holdfast.api.client.endpoint import nat_obstacle
from holdfast.api.errors import ApiError, Reason
from holdfast.api.release import Release
from holdfast.api.rpc.v1 import cluster_pb2 as wire
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.access.join_tokens import JoinTokens
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.rpc.members import ControlMembership, addresses
from holdfast.control.store.replicated.members import RaftMember
from holdfast.system.network import ip_families

MEMBERS_MAX = 9
"""The limit of control nodes, including learners. More would slow writes without adding safety."""
ENDPOINTS_MAX = 8
NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,61}[a-z0-9])?")
ADDRESS = re.compile(r"(\[[0-9a-fA-F:.]+\]|[^\s:@/\[\]]+):\d{1,5}")

log = structlog.get_logger()


class ControlJoinHandler:
    """Handles `holdfast control --join` on the leader."""

    def __init__(
        self,
        group: ControlMembership,
        ca: CertificateAuthority,
        tokens: JoinTokens,
        ranges: AddressRanges,
        cluster_id: Callable[[], str],
        storage_format: Callable[[], int],
        *,
        peers: bool = True,
    ) -> None:
        """`group` is the control node membership. `storage_format` returns the store's data format.

        `peers` is true if the control nodes replicate the state to each other with Raft, and so
        need peer addresses. It is false if the state is in etcd.
        """
        self._needs_peer_addresses = peers
        self._group = group
        self._ca = ca
        self._tokens = tokens
        self._ranges = ranges
        self._cluster_id = cluster_id
        self._storage_format = storage_format

    async def join(
        self, request: wire.JoinControlRequest, source_address: str = ""
    ) -> wire.JoinControlReply:
        """Add the caller, whose token has been checked. Raises ApiError or StoreError."""
        member = self._member(request)
        own_address = ip_families.host_of(member.endpoints[0])
        if obstacle := nat_obstacle(own_address, source_address, self._ranges.pod_ranges):
            raise ApiError(Reason.CONFLICT, f"{obstacle}; join over a private network or a VPN")
        self._check_release(request)
        self._check_ranges(request)
        if not self._is_member(member):
            await self._group.add_member(member)
            try:
                await self._tokens.redeem(request.token_id, request.token_secret, control=True)
            except ApiError:
                await self._group.remove_member(member.id)
                raise
            log.warning("control_node_joins", name=member.name, member=f"{member.id:x}")
        ca = self._ca
        return wire.JoinControlReply(
            cluster_id=self._cluster_id(),
            ca_pem=ca.trust.encode(),
            ca_key_pem=ca.keyring_pem,
            endpoints=addresses(self._group.members()),
        )

    def _member(self, request: wire.JoinControlRequest) -> RaftMember:
        """Validate a join request, and return the Raft member that it describes."""
        if not 0 < request.member < 1 << 63:
            raise ApiError(Reason.BAD_REQUEST, "member is not a valid control node ID")
        if not NAME.fullmatch(request.name):
            message = f'--name "{request.name[:64]}" is not a valid name: write it like "control-2"'
            raise ApiError(Reason.BAD_REQUEST, message)
        if not 0 < len(request.endpoints) <= ENDPOINTS_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"specify 1 to {ENDPOINTS_MAX} endpoints")
        if self._needs_peer_addresses and not request.peer:
            raise ApiError(
                Reason.CONFLICT,
                "this cluster keeps its state in its control nodes, not in etcd: start the new "
                "one without --store",
            )
        given = list(request.endpoints)
        if request.peer:
            given.insert(0, request.peer)
        for address in given:
            if not ADDRESS.fullmatch(address):
                raise ApiError(Reason.BAD_REQUEST, f'"{address[:253]}" is not HOST:PORT')
        return RaftMember(request.member, request.name, request.peer, tuple(request.endpoints))

    def _check_release(self, request: wire.JoinControlRequest) -> None:
        peer_release = (
            Release(request.version, request.format) if request.format else release.UNREPORTED
        )
        if obstacle := release.why_too_old("this control node", peer_release.version):
            raise ApiError(Reason.CONFLICT, obstacle)
        if incompatibility := release.incompatibility(peer_release, self._storage_format()):
            raise ApiError(Reason.CONFLICT, f"this control node cannot join: {incompatibility}")

    def _check_ranges(self, request: wire.JoinControlRequest) -> None:
        for flag, actual, expected in (
            ("--service-cidr", request.service_cidr, ip_families.join(self._ranges.service_ranges)),
            ("--pod-cidr", request.pod_cidr, ip_families.join(self._ranges.pod_ranges)),
        ):
            if actual != expected:
                message = (
                    f"this cluster has {flag} {expected}, not {actual}: "
                    "use the same value on every control node"
                )
                raise ApiError(Reason.CONFLICT, message)

    def _is_member(self, member: RaftMember) -> bool:
        """Return whether exactly this member has been added already, as after a retry.

        Raises ApiError Conflict if another member has its ID, name or peer address, or if the
        cluster already has MEMBERS_MAX members.
        """
        others = [status.member for status in self._group.members()]
        for other in others:
            if other == member:
                return True
            same_address = bool(member.peer) and other.peer == member.peer
            if other.id == member.id or other.name == member.name or same_address:
                address = other.peer or ", ".join(other.endpoints)
                message = (
                    f'control node "{other.name}" at {address} is a member: choose another '
                    "--name and address, or take it out first with `holdfast member remove`"
                )
                raise ApiError(Reason.CONFLICT, message)
        if len(others) >= MEMBERS_MAX:
            message = f"there are {len(others)} control nodes: remove one first"
            raise ApiError(Reason.CONFLICT, message)
        return False
