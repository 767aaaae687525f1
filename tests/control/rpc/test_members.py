"""Tests for the RPCs that change Raft membership and that let a control node join.

The Raft group is an in-memory fake. The join tests use `auth`, a control node's real
authentication stack with its CA and join tokens.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason, leader_addresses
from holdfast.api.identity import ADMINS, Identity, for_node
from holdfast.api.rpc.v1 import cluster_pb2 as wire
from holdfast.control.access.join_tokens import RESOURCE
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.rpc.control_join import ControlJoinHandler
from holdfast.control.rpc.members import MembersMethods, addresses, find, to_message
from holdfast.control.store.engine import NotLeaderError, StoreError
from holdfast.control.store.replicated.members import MemberRole, MemberStatus, RaftMember
from tests.control.access.server import AccessServer, Clock, access_server, call, expect_error

ADMIN = Identity("admin", (ADMINS,))


@dataclass
class FakeGroup:
    """An in-memory group with the engine's membership methods. It records the calls."""

    member: int = 1
    statuses: dict[int, MemberStatus] = field(default_factory=dict)
    story: list[str] = field(default_factory=list)
    """The membership calls so far, in order, such as "remove 2"."""
    fails: StoreError | None = None
    """If set, every membership call raises this error."""

    def members(self) -> list[MemberStatus]:
        return list(self.statuses.values())

    def put(self, number: int, role: MemberRole = MemberRole.VOTER, *, leads: bool = False) -> None:
        member = RaftMember(number, f"control-{number}", f"p{number}:1", (f"h{number}:1",))
        self.statuses[number] = MemberStatus(member, role, leads, 1.0)

    async def add_member(self, member: RaftMember) -> None:
        self._record_call(f"add {member.name}")
        self.statuses[member.id] = MemberStatus(member, MemberRole.LEARNER, False, 0.0)

    async def promote_member(self, member: int) -> None:
        self._record_call(f"promote {member}")

    async def remove_member(self, member: int) -> None:
        self._record_call(f"remove {member}")
        self.statuses.pop(member)

    async def transfer(self, member: int) -> None:
        self._record_call(f"transfer {member}")

    def _record_call(self, call: str) -> None:
        self.story.append(call)
        if self.fails:
            raise self.fails


def three_member_group() -> FakeGroup:
    """Return a group with the leader 1, the voter 2 and the learner 0xABC."""
    group = FakeGroup()
    group.put(1, leads=True)
    group.put(2)
    group.put(0xABC, MemberRole.LEARNER)
    return group


def member_request(name_or_id: str) -> wire.MemberRequest:
    return wire.MemberRequest(member=name_or_id)


async def test_members_are_selected_by_name_or_id() -> None:
    group = three_member_group()
    await MembersMethods(group).promote(member_request("0000000000000ABC"), ADMIN)
    await MembersMethods(group).transfer(member_request("control-2"), ADMIN)
    assert group.story == ["promote 2748", "transfer 2"]


@pytest.mark.parametrize(
    ("name_or_id", "message_pattern"),
    [
        ("", "specify a control node"),
        ("nobody", 'there is no control node "nobody"'),
        ("abc", "there is no"),
    ],
)
def test_unknown_member_is_reported(name_or_id: str, message_pattern: str) -> None:
    with pytest.raises(ApiError, match=message_pattern):
        find(three_member_group().members(), name_or_id)


async def test_a_leader_transfers_leadership_before_it_is_removed() -> None:
    group = three_member_group()
    with pytest.raises(ApiError, match="leads now") as excinfo:
        await MembersMethods(group).remove(member_request("control-1"), ADMIN)
    assert leader_addresses(excinfo.value) == ("h2:1",)
    assert group.story == ["transfer 2"]


async def test_a_leader_is_removed_even_if_the_transfer_fails() -> None:
    group = three_member_group()

    async def failing_transfer(_member: int) -> None:
        raise StoreError("it did not take over")

    group.transfer = failing_transfer  # type: ignore[method-assign]
    reply = await MembersMethods(group).remove(member_request("control-1"), ADMIN)
    assert (group.story, reply.member.name) == (["remove 1"], "control-1")


async def test_another_member_is_removed_at_once() -> None:
    group = three_member_group()
    await MembersMethods(group).remove(member_request("control-2"), ADMIN)
    assert group.story == ["remove 2"]


async def test_store_error_is_a_conflict_but_lost_leadership_is_not() -> None:
    group = three_member_group()
    group.fails = StoreError("it has 30 % of the log")
    with pytest.raises(ApiError, match="30 %") as excinfo:
        await MembersMethods(group).promote(member_request("control-2"), ADMIN)
    assert excinfo.value.reason is Reason.CONFLICT
    group.fails = NotLeaderError("another leads")
    with pytest.raises(NotLeaderError):
        await MembersMethods(group).promote(member_request("control-2"), ADMIN)


async def test_nodes_may_change_nothing() -> None:
    for method in ("remove", "promote", "transfer"):
        with pytest.raises(ApiError, match="cannot") as excinfo:
            await getattr(MembersMethods(three_member_group()), method)(
                member_request("control-2"), for_node("n1")
            )
        assert excinfo.value.reason is Reason.FORBIDDEN


def test_member_status_is_converted_to_a_message() -> None:
    message = to_message(
        MemberStatus(RaftMember(5, "c", "p:1", ("a:1", "b:1")), MemberRole.LEARNER, False, -1.0)
    )
    assert (message.id, message.endpoint, message.voter) == ("0000000000000005", "a:1", False)
    assert not message.HasField("matched")
    assert addresses(three_member_group().members()) == ("h1:1", "h2:1", "h2748:1")


def request(token: str = "", **changes: object) -> wire.JoinControlRequest:
    """Return a new control node's join request, with the fields in `changes` overridden."""
    _, identifier, secret, *_ = (token or "x.y.z").split(".")
    join_request = wire.JoinControlRequest(
        token_id=identifier,
        token_secret=secret,
        member=77,
        name="control-9",
        peer="h:4",
        endpoints=["h:1"],
        service_cidr=str(AddressRanges().services),
        pod_cidr=str(AddressRanges().pods),
        version="0.5.0",
        format=13,
    )
    for name, value in changes.items():
        if isinstance(value, list):
            join_request.ClearField(name)  # type: ignore[arg-type]
            getattr(join_request, name).extend(value)
        else:
            setattr(join_request, name, value)
    return join_request


def join_handler(
    auth: AccessServer, group: FakeGroup, storage_format: int = 1
) -> ControlJoinHandler:
    """Return the handler of control node joins.

    `storage_format` is the number of the data format that the cluster writes.
    """
    return ControlJoinHandler(
        group, auth.ca, auth.tokens, AddressRanges(), lambda: "test", lambda: storage_format
    )


async def token(auth: AccessServer, uses: int = 0, *, control: bool = True) -> str:
    """Create a join token. If `control` is true, it admits control nodes."""
    return str(await auth.tokens.create(0, "", uses, control=control))


async def test_joining_control_node_receives_the_ca_and_cluster_id(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group = three_member_group()
        reply = await join_handler(auth, group).join(request(await token(auth)))
        assert (reply.cluster_id, reply.ca_pem) == ("test", auth.ca.pem)
        assert b"PRIVATE KEY" in reply.ca_key_pem
        assert "h:1" in reply.endpoints
        assert group.story == ["add control-9"]


async def test_repeated_join_is_idempotent(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group, join_token = three_member_group(), await token(auth, uses=1)
        first = await join_handler(auth, group).join(request(join_token))
        second = await join_handler(auth, group).join(request(join_token))
        assert first == second
        assert group.story == ["add control-9"]


async def test_exhausted_token_rolls_back_the_join(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group, join_token = three_member_group(), await token(auth, uses=1)
        await auth.tokens.redeem(*join_token.split(".")[1:3], control=True)
        with pytest.raises(ApiError, match="not valid"):
            await join_handler(auth, group).join(request(join_token))
        assert group.story == ["add control-9", "remove 77"]


@pytest.mark.parametrize(
    ("changes", "message_pattern"),
    [
        ({"member": 0}, "not a valid control node ID"),
        ({"name": "Big Name"}, '--name "Big Name"'),
        ({"peer": "nowhere"}, '"nowhere" is not HOST:PORT'),
        ({"endpoints": []}, "specify 1 to 8 endpoints"),
        ({"pod_cidr": "10.1.0.0/16"}, "--pod-cidr"),
        ({"service_cidr": "10.1.0.0/16"}, "--service-cidr"),
        ({"name": "control-2"}, 'control node "control-2" at p2:1'),
        ({"peer": "p2:1"}, 'control node "control-2" at p2:1'),
        ({"member": 2}, 'control node "control-2" at p2:1'),
    ],
)
async def test_invalid_join_request_is_rejected_without_changes(
    tmp_path: Path, changes: dict[str, object], message_pattern: str
) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group = three_member_group()
        with pytest.raises(ApiError, match=message_pattern):
            await join_handler(auth, group).join(request(await token(auth), **changes))
        assert group.story == []


async def test_etcd_control_node_cannot_join_a_raft_cluster(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group = three_member_group()
        with pytest.raises(ApiError, match="without --store"):
            await join_handler(auth, group).join(request(await token(auth), peer=""))
        assert group.story == []


async def test_join_on_etcd_needs_no_peer_address(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group = FakeGroup()
        handler = ControlJoinHandler(
            group,
            auth.ca,
            auth.tokens,
            AddressRanges(),
            lambda: "test",
            lambda: 1,
            peers=False,
        )
        join_token = await token(auth, uses=2)
        await handler.join(request(join_token, peer=""))
        await handler.join(
            request(join_token, peer="", member=78, name="control-8", endpoints=["h:8"])
        )
        assert group.story == ["add control-9", "add control-8"]
        with pytest.raises(ApiError, match='control node "control-9" at h:1 is a member'):
            await handler.join(request(join_token, peer="", member=79))


async def test_a_release_that_does_not_know_the_format_cannot_join(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        group, join_token = three_member_group(), await token(auth)
        with pytest.raises(ApiError, match=r"format 14 is written here, and holdfast 0.5.0 knows"):
            await join_handler(auth, group, storage_format=14).join(request(join_token))
        with pytest.raises(ApiError, match=r"runs holdfast 0.4.0, which is no longer supported"):
            await join_handler(auth, group).join(request(join_token, version="0.4.0", format=12))
        assert group.story == []
        join_request = request(join_token, version="0.6.0", format=14)
        await join_handler(auth, group, storage_format=14).join(join_request)
        assert group.story == ["add control-9"]


async def test_node_and_control_node_tokens_are_not_interchangeable(tmp_path: Path) -> None:
    async with access_server(tmp_path, Clock()) as auth:
        for_nodes, for_control = await token(auth, control=False), await token(auth)
        admin = auth.admin()
        error = await expect_error(
            call(auth.token_address, admin, "JoinControl", request(for_nodes))
        )
        assert "for nodes" in error.message
        _, identifier, secret, *_ = for_control.split(".")
        joining = wire.JoinRequest(token_id=identifier, token_secret=secret, node_name="n1")
        error = await expect_error(call(auth.token_address, admin, "Join", joining))
        assert "for control nodes" in error.message
        tokens = (
            await call(auth.mtls_address, admin, "ListTokens", wire.ListTokensRequest())
        ).tokens
        assert sorted(entry.control for entry in tokens) == [False, True]
        assert all(row.key.resource == RESOURCE for row in auth.engine.rows(RESOURCE))
