"""The Enrollment service, for machines that join or leave without an administrator's credentials.

Describe and ExchangeToken are authenticated by a join token alone. Leave takes no name: it acts
only on the node whose certificate the caller holds (I9), and never on a control node's membership.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import orjson
import structlog

from holdfast.api import build_info
from holdfast.api.client import Client
from holdfast.api.client.endpoint import in_preferred_order
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.enrollment import cluster_settings
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import enrollment_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.join_limiter import JoinRateLimiter
from holdfast.control.config import RAFT_STORE
from holdfast.control.rpc.access import address_of, peer_identity
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.store import formats
from holdfast.system.network import ip_families
from holdfast.system.process.concurrency import TaskSet, shield
from holdfast.system.process.imports import preload

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager, RpcGuards

NAME = "holdfast.api.rpc.v1.Enrollment"
EXCHANGED_LIFETIME_S = 300

_log = structlog.get_logger()


class EnrollmentService:
    """Implements holdfast.api.rpc.v1.Enrollment."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._attempts = JoinRateLimiter()
        self._leaving: set[str] = set()
        self._deletions = TaskSet()

    def handler(self, rpc: RpcGuards) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        methods: tuple[tuple[str, Any, Any, Callable[..., Any]], ...] = (
            ("Describe", peer_identity, wire.EnrollmentRequest, self.describe),
            ("ExchangeToken", peer_identity, wire.EnrollmentRequest, self.exchange_token),
            ("Leave", rpc.authenticate, wire.LeaveRequest, self.leave),
        )
        handlers = {
            name: unary(f"Enrollment/{name}", identify, request, leader_only(rpc.require, method))
            for name, identify, request, method in methods
        }
        return ServiceHandler(NAME, handlers)

    async def describe(
        self, request: wire.EnrollmentRequest, caller: Identity
    ) -> wire.EnrollmentDescription:
        """Return the cluster's settings, and the facts for a machine's preflight check."""
        manager, admits_control = self._manager, self._check_token(request, caller.name)
        source = address_of(caller)
        is_outside = ip_families.is_public_ipv4(source)
        return wire.EnrollmentDescription(
            settings=orjson.dumps(await self._settings(for_control=admits_control), default=str),
            admits_control=admits_control,
            clock_ms=int(manager.clock() * 1000),
            version=build_info.version(),
            format=formats.current(manager.engine.row),
            has_node=manager.cache.get("nodes", "", request.name) is not None,
            has_member=any(peer.member.name == request.name for peer in manager.group.members()),
            endpoint=in_preferred_order(manager.config.endpoints, is_outside=is_outside)[0],
            caller_address=source,
            peer=manager.config.peer,
        )

    async def exchange_token(
        self, request: wire.EnrollmentRequest, caller: Identity
    ) -> wire.ExchangeTokenReply:
        """Return a token for one node, which grants less than the caller's token does."""
        self._check_token(request, caller.name)
        tokens = self._manager.join_tokens
        await tokens.redeem(request.token_id, request.token_secret, control=True)
        token = await tokens.create(EXCHANGED_LIFETIME_S, f"in exchange for {request.token_id}", 1)
        return wire.ExchangeTokenReply(token=str(token))

    async def leave(self, request: wire.LeaveRequest, identity: Identity) -> wire.LeaveReply:
        """Drain and remove the calling node."""
        await preload("holdfast.api.features.enrollment.removal")
        from holdfast.api.features.enrollment import removal

        if not (node := identity.node):
            raise ApiError(Reason.FORBIDDEN, f'"{identity.name}" is not a node')
        if node in self._leaving:
            raise ApiError(Reason.CONFLICT, f"{node} is being drained already: try again later")

        async def forget() -> None:
            async with Client.connect(self._manager.admin_endpoint()) as client:
                await removal.forget_node(client, node)
            _log.warning("node_left", node=node)

        self._leaving.add(node)
        try:
            async with Client.connect(self._manager.admin_endpoint()) as client:
                await removal.drain_node(client, node, request)
            # A revoked node cannot call again, so this step outlives an interrupted call.
            await shield(self._deletions.spawn(forget()))
        finally:
            self._leaving.remove(node)
        return wire.LeaveReply()

    def _check_token(self, request: wire.EnrollmentRequest, host: str) -> bool:
        """Return whether the token admits control nodes. Raises ApiError if it is invalid."""
        tokens, now = self._manager.join_tokens, self._manager.clock()
        if wait_s := self._attempts.wait_s(host, now):
            message = f"too many failed joins: try again in {wait_s} s"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=wait_s)
        with tolerating(Reason.UNAUTHORIZED):
            tokens.check(request.token_id, request.token_secret, control=True)
            return True
        try:
            tokens.check(request.token_id, request.token_secret)
        except ApiError:
            self._attempts.record_failure(host, now)
            _log.warning("join_refused", host=host, token_id=request.token_id[:6])
            raise
        return False

    async def _settings(self, *, for_control: bool) -> dict[str, object]:
        config = self._manager.config
        values: dict[str, object] = {
            "port": config.port,
            "service_cidr": ip_families.join(config.ranges.service_ranges),
            "pod_cidr": ip_families.join(config.ranges.pod_ranges),
            "store": config.store.replace("%", "%%") or RAFT_STORE,  # as a unit file spells it
        }
        if config.data_dir == cluster_settings.CONTROL_DIR:
            values = await asyncio.to_thread(_read_settings, cluster_settings.FILE) | values
        further = cluster_settings.FOR_CONTROL_NODES if for_control else ()
        return {
            key: values[key] for key in (*cluster_settings.FOR_NODES, *further) if key in values
        }


def _read_settings(path: Path) -> dict[str, object]:
    """Return this machine's settings. A control node that was started by hand has none."""
    import yaml

    try:
        stored = yaml.safe_load(path.read_bytes())
        return {name.removeprefix(cluster_settings.PREFIX): value for name, value in stored.items()}
    except FileNotFoundError:
        return {}
    except (OSError, yaml.YAMLError, AttributeError):
        message = f"the leader cannot read its {path}: run `holdfast init` there to see why"
        raise ApiError(Reason.INTERNAL, message) from None
