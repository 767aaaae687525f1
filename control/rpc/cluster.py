"""The Cluster service: the status of the cluster, and changes of its control node membership."""

from __future__ import annotations

from collections.abc import Callable

from holdfast.api import build_info
from holdfast.api.identity import Identity
from holdfast.api.objects import conditions
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
from holdfast.control.rpc import members
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, leader_only, unary
from holdfast.control.store import formats
from holdfast.control.store.encryption.cipher import KEYS
from holdfast.control.store.engine import Engine
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader, always_leader

NAME = "holdfast.api.rpc.v1.Cluster"


def _is_ready(node: CacheEntry | None) -> bool:
    return node is not None and conditions.is_true(node.message.status.conditions, "Ready")


class ClusterService:
    """Implements holdfast.api.rpc.v1.Cluster, except for Backup."""

    def __init__(
        self,
        engine: Engine,
        cache: Cache,
        authenticate: Authenticate,
        group: members.ControlMembership,
        clock: Callable[[], float],
        require: RequireLeader = always_leader,
        flow_control: FlowController | None = None,
    ) -> None:
        """`group` is the membership of the control nodes, and `clock` returns Unix seconds.

        `require` raises ApiError unless this control node is the leader. `flow_control` is shared
        by all services. If it is None, the service creates its own.
        """
        self._flow_control = flow_control or FlowController()
        self._clock = clock
        self._engine = engine
        self._cache = cache
        self._authenticate = authenticate
        self._group = group
        self._require = require
        self._version = build_info.version()
        # Every agent asks for the status once a minute, so a call must not read every Node.
        self._ready_nodes = sum(map(_is_ready, cache.list("nodes")))
        cache.subscribe("nodes", self._nodes_changed)

    def _nodes_changed(self, updates: list[CacheUpdate]) -> None:
        for update in updates:
            self._ready_nodes += _is_ready(update.new) - _is_ready(update.old)

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        authenticate = self._authenticate
        request = cluster_pb2.ClusterStatusRequest
        status = flow_controlled(self._flow_control, self.status)
        handlers = {"Status": unary("Cluster/Status", authenticate, request, status)}
        member_methods = members.MembersMethods(self._group)
        for name, method in (
            ("RemoveMember", member_methods.remove),
            ("PromoteMember", member_methods.promote),
            ("TransferLeadership", member_methods.transfer),
        ):
            guarded = leader_only(self._require, method)
            handlers[name] = unary(
                f"Cluster/{name}", authenticate, cluster_pb2.MemberRequest, guarded
            )
        return ServiceHandler(NAME, handlers)

    async def status(
        self, _request: cluster_pb2.ClusterStatusRequest, _identity: Identity
    ) -> cluster_pb2.ClusterStatusReply:
        """Return the cluster's current status. Any authenticated caller may ask."""
        status = self._engine.status()
        member_statuses = self._group.members()
        return cluster_pb2.ClusterStatusReply(
            cluster_id=status.cluster_id,
            version=self._version,
            revision=status.revision,
            floor_revision=status.floor,
            term=status.term,
            objects=status.objects,
            database_bytes=status.database_bytes,
            nodes=self._cache.count("nodes"),
            nodes_ready=self._ready_nodes,
            leader=next((member.member.name for member in member_statuses if member.leads), ""),
            members=[members.to_message(member) for member in member_statuses],
            format=formats.current(self._engine.row),
            clock_ms=int(self._clock() * 1000),
            encryption_keys=sorted(int(row.key.name) for row in self._engine.rows(KEYS)),
        )
