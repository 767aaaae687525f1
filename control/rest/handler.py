"""The API server's request handler: authentication, flow control, routing and error responses.

It is independent of the HTTP transport. Three tables route requests: public paths such as /healthz,
non-resource URLs such as discovery, and resources with their subresources. Requests for aggregated
APIs are forwarded, and those for older API versions are converted, before the tables are consulted.
Every error is returned as a Status object.

A seat is flow control's unit of concurrency: a request holds one or more while it runs.
"""

from __future__ import annotations

import asyncio
import dataclasses
import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import orjson

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.audit import recording
from holdfast.control.planning.readiness.waiter import ReadinessWaiter
from holdfast.control.rest import flow_headers, negotiation, options, paths, statuses
from holdfast.control.rest.aggregated.proxy import AggregatorProxy
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.messages import TEXT, RestRequest, RestResponse, UpgradeResponse
from holdfast.control.rest.nonresource import discovery, issuer, openapi_documents, slis
from holdfast.control.rest.nonresource.etags import cacheable_json, page_not_found
from holdfast.control.rest.nonresource.version import version_info
from holdfast.control.rest.objects import ObjectHandler, ResourceRequest, not_allowed
from holdfast.control.rest.responses import ResponseEncoder
from holdfast.control.rest.streams import logs, portforward, proxy, remotecommand, websocket_watch
from holdfast.control.rest.streams.dialer import PodStreamDialer
from holdfast.control.rest.streams.proxy import ProxyTargets
from holdfast.control.rest.views import component_statuses, older_versions
from holdfast.control.rest.views.metrics import MetricsApiHandler
from holdfast.control.rest.views.node_proxy import NodeProxyHandler
from holdfast.control.rest.watch import RestWatchHandler
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.flowcontrol import costs
from holdfast.control.verbs.flowcontrol.controller import SeatReservation
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import UsageHandler
from holdfast.control.verbs.verbs import ApiVerbs

_HEALTH_PATHS = ("/healthz", "/livez", "/readyz")
_OTHER_PATHS = ("/openapi/v2", "/openapi/v3", "/version", issuer.CONFIGURATION, issuer.KEYS)
_DISCOVERY_FORMS = ("", "APIGroupDiscoveryList")
"""The `as=` forms of a discovery response: plain (""), or aggregated discovery."""
_METHODS_WITH_BODY = ("PATCH", "POST", "PUT")
LARGE_BYTES = 256 << 10
"""A larger response keeps its seats until the client has read it, because it occupies memory."""
ANY = "*"
"""Matches every resource, or every subresource, in a route."""
_ANY_RESOURCE = (ANY, ANY, ANY)
_PODS, _NODES = ("", "v1", "pods"), ("", "v1", "nodes")

DASHBOARD = "/dashboard"

BodyReader = Callable[[], Awaitable[bytes]]
_PendingResponse = Awaitable[RestResponse | UpgradeResponse]
_ResourceHandler = Callable[[ResourceRequest, SeatReservation], _PendingResponse]
DashboardHandler = Callable[[RestRequest, BodyReader], _PendingResponse]
MountHandler = Callable[["HandlerDependencies", RestRequest, BodyReader], _PendingResponse]


async def empty_body() -> bytes:
    """Return the body of a request that has none."""
    return b""


@dataclass(frozen=True)
class HandlerDependencies:
    """The dependencies of the request handler."""

    verbs: ApiVerbs
    pods: PodStreams
    """Opens the log, exec, attach and port-forward streams of pods."""
    proxy_targets: ProxyTargets
    """Resolves the targets of proxy requests."""
    usage: UsageHandler
    """Provides the resource usage that the metrics API serves."""
    leader: LeaderClient
    """Forwards requests to the leader."""
    authenticate: Callable[[RequestCredentials], Awaitable[Identity]]
    """Identifies the caller, or raises ApiError Unauthorized."""
    ready: Callable[[], None]
    """Raises ApiError while this control node should not receive requests."""
    clock: Callable[[], float]
    """Returns Unix seconds."""
    aggregated: AggregatorProxy
    """Proxies requests for aggregated APIs to their extension API servers."""
    alone: Callable[[], bool] = lambda: False
    """Returns whether this control node is the only Raft voter."""
    metrics: Callable[[], bytes] = bytes
    """Returns this control node's metrics in Prometheus' text format. It runs in a thread."""
    waiter: ReadinessWaiter | None = None
    """Serves the `wait` option of writes."""
    dashboard: DashboardHandler | None = None
    """Serves DASHBOARD and the paths below it, and does its own authentication."""
    state_metrics: Callable[[RestRequest], RestResponse] | None = None
    """Responds with the metrics of the cluster's objects, or is None if they are disabled."""
    mounts: Mapping[str, MountHandler] = dataclasses.field(default_factory=dict)
    """By path prefix, other protocols, which authenticate, authorize and limit their requests."""


class ResourceRoute(NamedTuple):
    """Maps requests for a resource or subresource to a handler, which must authorize them."""

    resource: tuple[str, str, str]
    """The group, version and plural name."""
    subresource: str
    handler: _ResourceHandler
    methods: tuple[str, ...] = ()
    """The allowed methods. If empty, the handler checks the method."""
    long_running: bool = False
    """Whether the handler waits for a node or a pod. The request's seats are released first."""


class PathRoute(NamedTuple):
    """Maps non-resource URLs to a handler. RBAC has authorized the request before it is called."""

    pattern: str
    """A regular expression for the whole path."""
    handler: Callable[[RestRequest], Awaitable[RestResponse]]


class ApiServerHandler:
    """Handles the requests of the Kubernetes REST API."""

    def __init__(self, deps: HandlerDependencies) -> None:
        self._encoder = encoder = ResponseEncoder(deps.clock)
        self._deps = deps
        self.clock = deps.clock
        waiter = deps.waiter or ReadinessWaiter(deps.verbs, deps.clock)
        self._objects = ObjectHandler(deps.verbs, deps.leader, encoder, deps.alone, waiter)
        self._dialer = PodStreamDialer(deps.pods, deps.leader)
        self._metrics = MetricsApiHandler(deps.usage, deps.leader, deps.clock)
        self._node_proxy_handler = NodeProxyHandler(
            deps.proxy_targets, self._metrics, deps.pods, deps.leader
        )
        self._watches = RestWatchHandler(deps.verbs, encoder, deps.authenticate)
        self._public = self._public_routes()
        self._paths = [(re.compile(r.pattern, re.DOTALL), r.handler) for r in self._path_routes()]
        self._resources = {(r.resource, r.subresource): r for r in self._resource_routes()}
        self._default = self._resources[_ANY_RESOURCE, ANY]

    def _public_routes(self) -> dict[str, Callable[[RestRequest], RestResponse]]:
        """Return the handlers of the read-only paths that need no credentials."""
        return {
            "/healthz": _health,
            "/livez": _health,
            "/readyz": self._readiness,
            "/version": _version,
            "/version/": _version,
        }

    def _path_routes(self) -> list[PathRoute]:
        """Return the routes of non-resource URLs. The first match wins."""
        return [
            PathRoute("/openapi/.*", self._openapi),
            PathRoute("/metrics", self._prometheus_metrics),
            PathRoute("/metrics/slis", self._health_metrics),
            PathRoute("/metrics/state", self._state_metrics),
            PathRoute(re.escape(issuer.CONFIGURATION) + "/?", self._issuer_configuration),
            PathRoute(re.escape(issuer.KEYS) + "/?", self._issuer_keys),
            PathRoute("/apis?/*", self._group_list),
            PathRoute("/apis/.*", self._group),
            PathRoute("/*", self._index),
        ]

    def _resource_routes(self) -> list[ResourceRoute]:
        """Return the routes of resources.

        A route for a specific resource wins over one for a specific subresource of any resource.
        """
        route, connect_methods = ResourceRoute, ("GET", "POST")
        deps, dialer = self._deps, self._dialer
        pod_log = _adapt(partial(logs.handle, dialer))
        pod_proxy = _adapt(partial(proxy.handle, dialer, deps.proxy_targets))
        components = _adapt(partial(component_statuses.handle, deps.verbs, self._encoder))
        usage = _adapt(self._metrics.handle)
        return [
            route(_PODS, "log", pod_log, ("GET",), long_running=True),
            route(_PODS, "exec", self._pod_process, connect_methods, long_running=True),
            route(_PODS, "attach", self._pod_process, connect_methods, long_running=True),
            route(_PODS, "portforward", self._port_forward, connect_methods, long_running=True),
            route(_NODES, paths.PROXY, self._node_proxy),
            route(_ANY_RESOURCE, paths.PROXY, pod_proxy, long_running=True),
            route(("", "v1", "componentstatuses"), "", components, ("GET",)),
            *(route((k.group, k.version, k.plural), ANY, usage) for k in paths.METRICS_KINDS),
            route(_ANY_RESOURCE, ANY, self._stored_objects),
        ]

    async def handle(
        self, request: RestRequest, read: BodyReader = empty_body
    ) -> RestResponse | UpgradeResponse:
        """Return the response to a request. Errors become responses; only cancellation is raised.

        `read` returns the request body or raises ApiError. It is called only after authentication
        and flow control, so that rejected or queued requests cannot fill the server's memory.
        """
        flow_control, matched = self._deps.verbs.flow_control, None
        try:
            if "timeout" in request.query:
                options.check_timeout(request)
            if (public := self._public.get(request.path)) is not None:
                request.require_method("GET", "HEAD")
                if public is _version and flow_control.has_schemas:
                    return await self._classified_version(request)
                return public(request)
            if not request.path.startswith("/api") and (
                other := self._other_protocol(request, read)
            ):
                return await other
            identity = await self._deps.authenticate(request.credentials)
            if flow_control.has_schemas:
                matched = flow_control.matched_uids(identity, paths.request_attributes(request))
            reservation = await flow_control.acquire(
                identity, self._seats(request), paths.request_attributes, request
            )
            try:
                if read is not empty_body and (body := await read()):
                    request = request.with_body(body)
                response = await self._dispatch(request, identity, reservation)
                if matched and isinstance(response, RestResponse):
                    response = flow_headers.add(response, matched)
            except BaseException:
                reservation.release()
                raise
            if isinstance(response, RestResponse) and (
                response.is_list or _is_large(response.body)
            ):
                return dataclasses.replace(response, close=reservation.release)
            reservation.release()
            if isinstance(response, RestResponse) and response.duration_s:
                return websocket_watch.maybe_upgrade(request, response)
            return response
        except Exception as error:
            api_path = paths.split_group_version(request.path)
            group = "" if api_path is None else api_path[0]
            api_error = to_api_error(f"REST {request.method}", error)
            recording.record_error(api_error)
            return flow_headers.add(statuses.error_response(api_error, group), matched)

    def _other_protocol(self, request: RestRequest, read: BodyReader) -> _PendingResponse | None:
        if self._deps.dashboard and (to_dashboard := _to_dashboard(request)) is not None:
            return self._deps.dashboard(to_dashboard, read)
        for prefix, handler in self._deps.mounts.items():
            if request.path.startswith(prefix):
                return handler(self._deps, request, read)
        return None

    async def _classified_version(self, request: RestRequest) -> RestResponse:
        """Handle /version, with the caller's FlowSchema. It needs neither credentials nor seats."""
        try:
            identity = await self._deps.authenticate(request.credentials)
        except ApiError:
            return _version(request)
        attributes = paths.request_attributes(request)
        matched = self._deps.verbs.flow_control.matched_uids(identity, attributes)
        return flow_headers.add(_version(request), matched)

    def _seats(self, request: RestRequest) -> int:
        """Return the flow control cost of a request, in seats."""
        if request.method in _METHODS_WITH_BODY:
            length = request.headers.get("Content-Length", "0")
            has_length = length.isdecimal() and "Transfer-Encoding" not in request.headers
            return costs.body_seats(int(length) if has_length else None)
        if request.method not in ("GET", "DELETE") or "watch" in request.query:
            return 1
        collection = paths.parse_collection(request.path)
        if collection is None:
            return 1
        limit = request.number("limit", signed=True) or 0
        return self._deps.verbs.seats(*collection, request.parameter("fieldSelector"), limit)

    async def _dispatch(
        self, request: RestRequest, identity: Identity, reservation: SeatReservation
    ) -> RestResponse | UpgradeResponse:
        """Route an authenticated request. Seats are released before waiting for another server."""
        api_path, target = paths.parse_path(request.path)
        aggregated = self._deps.aggregated
        if (service := aggregated.find_service(request.path, api_path)) is not None:
            reservation.release()
            return await aggregated.handle(service, request, identity)
        if api_path is None or not api_path[2]:
            return await self._non_resource(request, api_path, identity)
        if target is None and (kind := older_versions.stored_kind(*api_path)) is not None:
            validation = options.field_validation(request)
            converted = older_versions.convert_request(request, kind, api_path[:2], validation)
            response = await self._dispatch(converted, identity, reservation)
            return older_versions.convert_response(response, kind, api_path[:2])
        target = target or paths.resolve_target(*api_path, self._deps.verbs.find_custom_kind)
        if target is None:
            if api_path[2][0] == paths.WATCH and (watch := paths.as_watch(request, api_path[2])):
                return await self._dispatch(watch, identity, reservation)
            return _not_found(api_path[0], self._deps.verbs.custom_kinds())
        route = self._route(target)
        if route.long_running:
            reservation.release()
        if route.methods and request.method not in route.methods:
            raise not_allowed(request, target)
        return await route.handler(ResourceRequest(request, target, identity), reservation)

    def _route(self, target: paths.ResourceTarget) -> ResourceRoute:
        kind, routes = target.kind, self._resources
        resource = (kind.group, kind.version, kind.plural)
        return (
            routes.get((resource, target.subresource))
            or routes.get((resource, ANY))
            or routes.get((_ANY_RESOURCE, target.subresource), self._default)
        )

    async def _non_resource(
        self, request: RestRequest, api_path: tuple[str, str, list[str]] | None, identity: Identity
    ) -> RestResponse:
        """Authorize and answer a request for a non-resource URL."""
        verbs = self._deps.verbs
        verbs.allow_path(request.method.lower(), request.path, identity)
        if api_path is not None:
            tree = discovery.api_resource_list(api_path[0], api_path[1], verbs.custom_kinds())
            if tree is None:
                return _not_found(api_path[0], verbs.custom_kinds())
            return _discovery_document(request, tree)
        for pattern, handler in self._paths:
            if pattern.fullmatch(request.path):
                return await handler(request)
        return page_not_found()

    def _stored_objects(
        self, resource_request: ResourceRequest, reservation: SeatReservation
    ) -> Awaitable[RestResponse]:
        request = resource_request.request
        if request.method == "GET" and not resource_request.target.name and request.flag("watch"):
            return self._watches.watch(resource_request)
        if "wait" in request.query and request.method != "GET":
            return self._write_and_wait(
                resource_request._replace(release_seats=reservation.release)
            )
        return self._objects.handle(resource_request)

    async def _write_and_wait(self, resource_request: ResourceRequest) -> RestResponse:
        """Handle a write with `wait`. A header confirms that the object is ready."""
        response = await self._objects.handle(resource_request)
        return dataclasses.replace(response, headers={**response.headers, "Holdfast-Ready": "true"})

    async def _node_proxy(
        self, resource_request: ResourceRequest, reservation: SeatReservation
    ) -> RestResponse | UpgradeResponse:
        return await self._node_proxy_handler.handle(
            resource_request._replace(release_seats=reservation.release),
            lambda request: self._dispatch(request, resource_request.identity, reservation),
        )

    async def _pod_process(
        self, resource_request: ResourceRequest, _reservation: SeatReservation
    ) -> RestResponse | UpgradeResponse:
        """Handle exec and attach."""
        return remotecommand.handle(self._dialer, resource_request)

    async def _port_forward(
        self, resource_request: ResourceRequest, _reservation: SeatReservation
    ) -> RestResponse | UpgradeResponse:
        return portforward.handle(self._dialer, resource_request)

    async def _openapi(self, request: RestRequest) -> RestResponse:
        deps = self._deps
        return await openapi_documents.handle(
            request, deps.verbs.custom_kinds(), deps.aggregated.api_list
        )

    async def _issuer_configuration(self, _request: RestRequest) -> RestResponse:
        return issuer.openid_configuration()

    async def _issuer_keys(self, _request: RestRequest) -> RestResponse:
        return issuer.key_set(self._deps.verbs.token_keys())

    async def _group_list(self, request: RestRequest) -> RestResponse:
        is_core = request.path.rstrip("/") == "/api"
        form = negotiation.negotiate(request.headers.get("Accept", ""), _DISCOVERY_FORMS)
        if form.as_:
            tree = discovery.aggregated_document(is_core, form.version, self._apis())
            content_type = f"application/json;g=apidiscovery.k8s.io;v={form.version};as={form.as_}"
            return cacheable_json(request, tree, content_type)
        return cacheable_json(
            request, discovery.versions() if is_core else discovery.api_group_list(self._apis())
        )

    async def _group(self, request: RestRequest) -> RestResponse:
        tree = discovery.group(request.path.rstrip("/").removeprefix("/apis/"), self._apis())
        if tree is None:
            return page_not_found()
        return _discovery_document(request, {"kind": "APIGroup", "apiVersion": "v1", **tree})

    async def _prometheus_metrics(self, request: RestRequest) -> RestResponse:
        request.require_method("GET", "HEAD")
        return RestResponse(await asyncio.to_thread(self._deps.metrics), TEXT)

    async def _health_metrics(self, request: RestRequest) -> RestResponse:
        request.require_method("GET", "HEAD")
        return RestResponse(slis.render(self._deps.ready), TEXT)

    async def _state_metrics(self, request: RestRequest) -> RestResponse:
        request.require_method("GET", "HEAD")
        respond = self._deps.state_metrics
        return respond(request) if respond else page_not_found()

    async def _index(self, request: RestRequest) -> RestResponse:
        """Handle "/", which lists the server's paths."""
        all_paths = sorted((*discovery.document_paths(self._apis()), *_HEALTH_PATHS, *_OTHER_PATHS))
        return _discovery_document(request, {"paths": all_paths})

    def _apis(self) -> discovery.Apis:
        return self._deps.aggregated.api_list.apis(self._deps.verbs.custom_kinds())

    def _readiness(self, request: RestRequest) -> RestResponse:
        self._deps.ready()
        return _health(request)


def _adapt(handle: Callable[[ResourceRequest], _PendingResponse]) -> _ResourceHandler:
    """Adapt a handler that has no use for the request's seat reservation."""
    return lambda resource_request, _reservation: handle(resource_request)


def _to_dashboard(request: RestRequest) -> RestRequest | None:
    """Return the request for the dashboard, or None if it is one for the API.

    A browser that opens the server's address gets the dashboard too.
    """
    path = request.path
    if path.startswith(DASHBOARD) and path[len(DASHBOARD) :][:1] in ("", "/"):
        return request
    if path == "/" and request.headers.get("Sec-Fetch-Dest") == "document":
        return dataclasses.replace(request, path=DASHBOARD)
    return None


def _health(request: RestRequest) -> RestResponse:
    if request.flag("verbose"):
        return RestResponse(f"[+]ping ok\n{request.path[1:]} check passed\n".encode(), TEXT)
    return RestResponse(b"ok", TEXT)


def _version(_request: RestRequest) -> RestResponse:
    return RestResponse(orjson.dumps(version_info()))


def _is_large(body: object) -> bool:
    if isinstance(body, bytes):
        return len(body) > LARGE_BYTES
    return isinstance(body, list) and sum(map(len, body)) > LARGE_BYTES


def _not_found(group: str, custom_kinds: discovery.CustomKinds) -> RestResponse:
    """Return a plain 404 for an unknown API group, or raise ApiError NotFound for a known one."""
    if group and discovery.group(group, discovery.local_apis(custom_kinds)) is None:
        return page_not_found()
    raise ApiError(Reason.NOT_FOUND, "the server could not find the requested resource")


def _discovery_document(request: RestRequest, tree: dict[str, Any]) -> RestResponse:
    """Return a discovery document as JSON. Raises ApiError if the client does not accept JSON."""
    negotiation.negotiate(request.headers.get("Accept", ""), _DISCOVERY_FORMS)
    return cacheable_json(request, tree)
