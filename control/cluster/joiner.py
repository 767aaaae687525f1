"""Join a new control node to a cluster, for `holdfast control --join TOKEN@HOST`.

The new node verifies an existing control node with the CA certificate in the token, and presents
the token. The cluster adds the node as a Raft learner, and replies with the cluster ID and the CA
key.

The node generates and saves its member ID before it sends the request, so that an interrupted
attempt is repeated as the same member. An empty data directory always gets a new ID: a node that
has lost its disk must not return as the same member, because it has forgotten the Raft votes and
entries that it had acknowledged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import orjson
import structlog

from holdfast.api import build_info
from holdfast.api.client import Client, Endpoint
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.client.endpoint import is_external
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import cluster_pb2 as wire
from holdfast.api.tls import certificates, keys, tokens
from holdfast.api.tls.credentials import write_private
from holdfast.control.access.ca import save_ca
from holdfast.control.config import ControlConfig
from holdfast.system.network import ip_families
from holdfast.system.network.host_addresses import DETECTION_MARKER

FILE = "joining.json"
"""Holds the new member ID in the data directory until joining is complete."""
METHOD = "/holdfast.api.rpc.v1.Access/JoinControl"
RETRY_FOR_S = 60.0
"""How long to retry while the cluster has no leader or another control node is joining."""
MEMBER_BITS = 62
"""The size of a random member ID."""
_TRANSIENT = (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.UNKNOWN_OUTCOME)

log = structlog.get_logger()


class JoinResult(NamedTuple):
    """The cluster ID and member ID with which a new member's store is created."""

    cluster_id: str
    member: int


async def join(config: ControlConfig, randomness: Callable[[int], int]) -> JoinResult:
    """Join the cluster, and save its CA in the data directory.

    `randomness(n)` returns an unpredictable number from 0 to n - 1. Raises ApiError if the cluster
    rejects the request.
    """
    target = tokens.parse_target(config.join)
    member = _load_or_create_member_id(config.data_dir, randomness)
    local_release = build_info.current()
    request = wire.JoinControlRequest(
        token_id=target.token.id,
        token_secret=target.token.secret,
        member=member,
        name=config.name,
        peer=config.peer,
        endpoints=config.endpoints,
        service_cidr=ip_families.join(config.ranges.service_ranges),
        pod_cidr=ip_families.join(config.ranges.pod_ranges),
        version=local_release.version,
        format=local_release.format,
    )
    async with Client.connect(Endpoint(target.addresses, target.token.ca_pem)) as client:
        reply = await _request_join(client, request, randomness)
    if certificates.from_pem(target.token.ca_pem) not in certificates.all_from_pem(reply.ca_pem):
        raise ApiError(Reason.INTERNAL, "the control node sent the CA of another cluster")
    keys.from_pem(reply.ca_key_pem, "the CA key")  # only checks that the key can be parsed
    save_ca(config.data_dir, reply.ca_pem, reply.ca_key_pem)
    if any(map(is_external, set(reply.endpoints) - set(config.endpoints))):
        # Machines on other networks must reach whichever control node leads.
        write_private(config.data_dir / DETECTION_MARKER, b"")
    log.info("joined", cluster=reply.cluster_id, member=f"{member:x}")
    return JoinResult(reply.cluster_id, member)


def mark_complete(data_dir: Path) -> None:
    """Record that joining is complete, so that the next start is an ordinary one."""
    (data_dir / FILE).unlink(missing_ok=True)


def check_not_interrupted(data_dir: Path) -> None:
    """Raise ApiError if a join was interrupted in this directory.

    Creating a cluster there would produce a second cluster with the CA of the first.
    """
    if (data_dir / FILE).exists():
        message = f"{data_dir}: joining was interrupted here: give --join again, or empty it"
        raise ApiError(Reason.CONFLICT, message)


def _load_or_create_member_id(data_dir: Path, randomness: Callable[[int], int]) -> int:
    path = data_dir / FILE
    if path.exists():
        return int(orjson.loads(path.read_bytes())["member"])
    member = new_member_id(randomness)
    data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_private(path, orjson.dumps({"member": member}))
    return member


def new_member_id(randomness: Callable[[int], int]) -> int:
    """Return a new random member ID. `randomness(n)` returns a number from 0 to n - 1."""
    return randomness((1 << MEMBER_BITS) - 1) + 1


async def _request_join(
    client: Client, request: wire.JoinControlRequest, randomness: Callable[[int], int]
) -> wire.JoinControlReply:
    backoff = JitteredBackoff(max_s=1.0)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + RETRY_FOR_S
    while True:
        try:
            reply = await client.unary(METHOD, request, wire.JoinControlReply.FromString)
        except ApiError as error:
            if error.reason not in _TRANSIENT or loop.time() >= deadline:
                raise
            log.warning("cannot join yet", why=error.message)
            await asyncio.sleep(backoff.next_s(randomness(1000) / 1000))
        else:
            assert isinstance(reply, wire.JoinControlReply)
            return reply
