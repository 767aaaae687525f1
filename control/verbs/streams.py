"""Authorize and open the streams for logs, exec, attach, port-forward and image imports.

Each needs its own permission (get pods/log; create pods/exec, pods/attach or pods/portforward),
which is checked before the node is contacted.

Node agents serve no requests. Each keeps a session, a long-lived gRPC stream, to the leader, so
only the leader can open streams. It sends a `Ticket` that describes the request over that session,
and the agent "dials back": it opens a new stream to the leader that is valid for this one request.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import MEMBERS, Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.access import authorize
from holdfast.control.access.authorization import decide
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.admission.request import SUBRESOURCE_KINDS, AdmissionAttributes
from holdfast.control.audit import policy, recording
from holdfast.control.cache import Cache
from holdfast.control.registry.admission import AdmissionChain
from holdfast.control.sessions import targets
from holdfast.control.sessions.streams import DialBackStream, StreamBroker
from holdfast.control.verbs import exec_overrides
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader, always_leader
from holdfast.system.metrics import kubelet

_STREAM_TYPES: dict[type, tuple[str, str, str]] = {
    wire.LogsRequest: ("get", "log", "logs"),
    wire.ExecRequest: ("create", "exec", "exec"),
    wire.AttachRequest: ("create", "attach", "attach"),
    wire.PortForwardRequest: ("create", "portforward", "port_forward"),
}
"""The verb, the pod's subresource and the field of `Ticket` for each type of request."""


class PodStreams:
    """Opens streams to pods on behalf of callers."""

    def __init__(
        self,
        cache: Cache,
        streams: StreamBroker,
        require: RequireLeader = always_leader,
        flow_control: FlowController | None = None,
        admission: AdmissionChain | None = None,
    ) -> None:
        """`require` raises ApiError unless this control node is the leader.

        `flow_control` is shared by all verbs; if it is None, a separate one is created. `admission`
        evaluates CONNECT requests.
        """
        self._flow_control = flow_control or FlowController()
        self._admission = admission
        self._cache = cache
        self._streams = streams
        self._require = require

    async def open(self, request: targets.PodStreamRequest, identity: Identity) -> DialBackStream:
        """Return a stream to the pod's node, which the caller must `finish`. Raises ApiError.

        This fills in the container name and the pod's UID in `request`.
        """
        verb, subresource, ticket_field = _STREAM_TYPES[type(request)]
        recording.record_request(verb, request, subresource)
        await self._require()
        node = self.find(request, identity)
        admission = None if _is_from_control_node(request, identity) else self._admission
        if not isinstance(request, wire.LogsRequest) and admission is not None:
            await admission.connect(connect_request(self._cache, request, identity))
        fields: dict[str, Any] = {ticket_field: request}
        return await self._dial(node, wire.Ticket(**fields), identity)

    async def open_image_import(
        self, request: wire.ImageImportRequest, identity: Identity
    ) -> DialBackStream:
        """Open a stream for an image archive, like `open`.

        It requires create on nodes/images, which only administrators have, because an imported
        image replaces the image of that name for every pod.
        """
        node = request.node
        recording.record_proxied(
            policy.AuditAttributes("create", resource="nodes", name=node, subresource="images")
        )
        await self._require()
        authorize_continuously(
            identity, "create", "nodes", name=node, subresource="images", view=self._cache
        )
        if self._cache.get("nodes", "", node) is None:
            raise not_found("nodes", node)
        return await self._dial(node, wire.Ticket(image_import=request), identity)

    async def open_node_metrics(
        self, request: wire.NodeMetricsRequest, identity: Identity
    ) -> DialBackStream:
        """Open a stream for a node's metrics, like `open`. It requires get on nodes/metrics."""
        node = request.node
        await self.authorize_node_read(node, "metrics", identity)
        if request.path not in kubelet.PATHS:
            raise ApiError(Reason.BAD_REQUEST, f"path must be one of {', '.join(kubelet.PATHS)}")
        if self._cache.get("nodes", "", node) is None:
            raise not_found("nodes", node)
        return await self._dial(node, wire.Ticket(metrics=request), identity)

    async def authorize_node_read(self, node: str, subresource: str, identity: Identity) -> None:
        """Audit a read from a node's kubelet API, and raise ApiError unless it is allowed.

        It requires get on the subresource, or on nodes/proxy, whose holder can read it anyway.
        """
        cache = self._cache
        recording.record_proxied(
            policy.AuditAttributes("get", resource="nodes", name=node, subresource=subresource)
        )
        await self._require()
        if not decide(identity, "get", "nodes", name=node, subresource="proxy", view=cache).allowed:
            authorize(identity, "get", "nodes", name=node, subresource=subresource, view=cache)

    async def _dial(self, node: str, ticket: wire.Ticket, identity: Identity) -> DialBackStream:
        """Send a node the ticket, and return the stream that it opens in response."""
        slot = self._flow_control.acquire_long_running(identity)
        try:
            node_stream = await self._streams.open(node, ticket)
        except BaseException:
            slot.release()
            raise
        node_stream.on_finish(slot.release)
        recording.record_started()
        return node_stream

    def find(self, request: targets.PodStreamRequest, identity: Identity) -> str:
        """Validate and authorize a request, and return its pod's node name. Raises ApiError."""
        verb, subresource, _ = _STREAM_TYPES[type(request)]
        recording.record_request(verb, request, subresource)
        if isinstance(request, wire.PortForwardRequest) and not 0 < request.port < 1 << 16:
            message = f"port {request.port} is not between 1 and 65535"
            raise ApiError(Reason.BAD_REQUEST, message)
        if isinstance(request, wire.ExecRequest) and not request.command:
            raise ApiError(Reason.BAD_REQUEST, "command is missing: specify the command to run")
        namespace, name = request.namespace, request.pod
        if not _is_from_control_node(request, identity):
            authorize_continuously(
                identity,
                verb,
                "pods",
                namespace=namespace,
                name=name,
                subresource=subresource,
                view=self._cache,
            )
        entry = self._cache.get("pods", namespace, name)
        if entry is None:
            raise not_found("pods", name)
        node = targets.resolve_target(entry.message, request)
        if isinstance(request, wire.ExecRequest) and request.HasField("overrides"):
            exec_overrides.check(request, entry.message, identity, self._cache)
        return node


def connect_request(
    cache: Cache,
    request: wire.ExecRequest | wire.AttachRequest | wire.PortForwardRequest,
    identity: Identity,
) -> AdmissionAttributes:
    """Return the CONNECT request that admission policies and webhooks see."""
    subresource = _STREAM_TYPES[type(request)][1]
    namespace, name = request.namespace, request.pod
    entry, kind = cache.get("namespaces", "", namespace), kinds.by_resource("namespaces")
    namespace_json = None if entry is None else codec.to_json(entry.message, kind)
    type_meta = {"apiVersion": "v1", "kind": SUBRESOURCE_KINDS[subresource][2]}
    return AdmissionAttributes(
        "CONNECT",
        kinds.by_resource("pods"),
        subresource,
        namespace,
        name,
        {**type_meta, **_connect_options(request)},
        None,
        identity,
        namespace_object=namespace_json,
    )


def _is_from_control_node(request: targets.PodStreamRequest, identity: Identity) -> bool:
    """Return whether another control node is calling a webhook or an aggregated API.

    `MEMBERS` is the group of control nodes. Their calls skip authorization and admission, like the
    leader's own.
    """
    return isinstance(request, wire.PortForwardRequest) and MEMBERS in identity.groups


def _connect_options(
    request: wire.ExecRequest | wire.AttachRequest | wire.PortForwardRequest,
) -> dict[str, Any]:
    """Return the options of a connection in Kubernetes' form."""
    if isinstance(request, wire.PortForwardRequest):
        return {"ports": [request.port]}
    options = {"stdin": request.stdin, "stdout": True, "container": request.container}
    if isinstance(request, wire.ExecRequest):
        options |= {"stderr": not request.tty, "tty": request.tty, "command": list(request.command)}
        if request.HasField("overrides"):
            overrides = request.overrides
            options["overrides"] = {
                "user": overrides.user,
                "workingDir": overrides.working_dir,
                "env": [entry.partition("=")[0] for entry in overrides.env],
                "detach": overrides.detach,
            }
    return options
