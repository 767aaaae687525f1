"""The gateway itself: one request in, one answer out, whatever carries them.

Who calls is found out first; then the path says whether it is about objects, about what there is
(discovery), or about this control node. Every refusal is a Status.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeGuard

import orjson

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.control.access.proof import Proof
from holdfast.control.audit import calls
from holdfast.control.rest import media, options, paths, statuses
from holdfast.control.rest.about import discovery, issuer, schema
from holdfast.control.rest.about.lasting import lasting, unknown
from holdfast.control.rest.about.version import version
from holdfast.control.rest.aggregated.forwarding import Aggregated
from holdfast.control.rest.aggregated.listing import Listing
from holdfast.control.rest.answers import Answers
from holdfast.control.rest.leader import Leader
from holdfast.control.rest.messages import TEXT, Request, Response, Upgrade
from holdfast.control.rest.objects import Asked, Objects, not_allowed
from holdfast.control.rest.streams import logs, ports, processes, proxy, watches
from holdfast.control.rest.streams.destinations import Destinations
from holdfast.control.rest.streams.opening import Opening
from holdfast.control.rest.views import older
from holdfast.control.rest.views.agents import Agents
from holdfast.control.rest.views.metrics import Metrics
from holdfast.control.rest.watching import Watching
from holdfast.control.verbs.fairness import costs
from holdfast.control.verbs.fairness.turns import Turn
from holdfast.control.verbs.refusals import refusal
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import Usage
from holdfast.control.verbs.verbs import Verbs

_LIVE = ("/healthz", "/livez", "/readyz")
_VERSION = ("/version", "/version/")
_OTHERS = ("/openapi/v2", "/openapi/v3", "/version", issuer.CONFIGURATION, issuer.KEYS)
_AGGREGATED = ("", "APIGroupDiscoveryList")
_SENDING = ("PATCH", "POST", "PUT")
LARGE_BYTES = 256 << 10
"""An answer above this keeps the caller's turn until he has taken it: it fills our memory."""
_STREAMS = ("attach", "exec", "log", "portforward")

Read = Callable[[], Awaitable[bytes]]


async def nothing() -> bytes:
    """The body of a request that has none."""
    return b""


@dataclass(frozen=True)
class Parts:
    """What the gateway works with. authenticate: raises ApiError Unauthorized. ready: raises
    ApiError while this control node must not be asked. clock: Unix seconds. alone: whether its
    store decides by itself."""

    verbs: Verbs
    pods: PodStreams
    to: Destinations
    usage: Usage
    leader: Leader
    authenticate: Callable[[Proof], Awaitable[Identity]]
    ready: Callable[[], None]
    clock: Callable[[], float]
    aggregated: Aggregated
    alone: Callable[[], bool] = lambda: False


class Gateway:
    """Answers requests."""

    def __init__(self, parts: Parts) -> None:
        self._answers = answers = Answers(parts.clock)
        self._parts = parts
        self.clock = parts.clock
        self._objects = Objects(parts.verbs, parts.leader, answers, parts.alone)
        self._opening = Opening(parts.pods, parts.leader)
        self._metrics = Metrics(parts.usage, parts.leader, parts.clock)
        self._agents = Agents(parts.to, self._metrics)
        self._watching = Watching(parts.verbs, answers, parts.authenticate)

    async def handle(self, request: Request, read: Read = nothing) -> Response | Upgrade:
        """The answer; it never raises but for a cancellation. read: gives the request's body, or
        raises ApiError. It is asked when it is known who calls, and is his turn: nobody else may
        fill our memory."""
        try:
            if request.path in _LIVE or request.path in _VERSION:
                return self._about_this_one(request)
            identity = await self._parts.authenticate(request.proof)
            turn = await self._parts.verbs.turns.take(
                identity, self._seats(request), paths.about, request
            )
            try:
                if body := await read():
                    request = request.with_body(body)
                answer = await self._answer(request, identity, turn)
            except BaseException:
                turn.end()
                raise
            if _is_large(answer):
                return dataclasses.replace(answer, close=turn.end)
            turn.end()
            if isinstance(answer, Response) and answer.lasts_s:
                return watches.carried(request, answer)
            return answer
        except Exception as error:
            found = paths.group_of(request.path)
            group = "" if found is None else found[0]
            told = refusal(f"REST {request.method}", error)
            calls.refused(told)
            return statuses.refused(told, group)

    def _seats(self, request: Request) -> int:
        """What the request counts when a turn is taken for it."""
        if request.method in _SENDING:
            length = request.headers.get("Content-Length", "0")
            known = length.isdecimal() and "Transfer-Encoding" not in request.headers
            return costs.sent(int(length) if known else None)
        if request.method not in ("GET", "DELETE") or "watch" in request.query:
            return 1
        found = paths.collection(request.path)
        if found is None:
            return 1
        limit = request.number("limit", signed=True) or 0
        return self._parts.verbs.seats(*found, request.one("fieldSelector"), limit)

    async def _answer(self, request: Request, identity: Identity, turn: Turn) -> Response | Upgrade:
        """turn: ended before others are waited for."""
        found = paths.group_of(request.path)
        aggregated = self._parts.aggregated
        if (service := aggregated.serving(request.path, found)) is not None:
            turn.end()
            return await aggregated.answer(service, request, identity)
        if found is None or not found[2]:
            return await self._about(request, found, identity)
        if (kind := older.kind_of(*found)) is not None:
            how = options.validation(request)
            answer = await self._answer(
                older.translated(request, kind, found[:2], how), identity, turn
            )
            return older.answered(answer, kind, found[:2])
        target = paths.target(*found, self._parts.verbs.find)
        if target is None:
            if found[2][0] == paths.WATCH and (watch := paths.as_watch(request, found[2])):
                return await self._answer(watch, identity, turn)
            return _nothing(found[0], self._parts.verbs.customs())
        asked = Asked(request, target, identity)
        if target.kind in paths.MEASURED:
            return await self._metrics.answer(asked)
        if target.subresource == paths.PROXY and target.kind.resource == "nodes":
            return await self._agents.answer(
                asked, lambda request: self._answer(request, identity, turn)
            )
        if target.subresource == paths.PROXY:
            turn.end()
            return await proxy.answer(self._opening, self._parts.to, asked)
        if target.kind.resource == "pods" and target.subresource in _STREAMS:
            turn.end()
            return await self._stream(asked)
        if request.method == "GET" and not target.name and request.flag("watch"):
            return await self._watching.watch(asked)
        return await self._objects.answer(asked)

    async def _about(
        self, request: Request, found: tuple[str, str, list[str]] | None, identity: Identity
    ) -> Response:
        """What is at a path of no object."""
        verbs, listing = self._parts.verbs, self._parts.aggregated.listing
        verbs.allow_path(request.method.lower(), request.path, identity)
        if request.path.startswith("/openapi/"):
            return await schema.answer(request, verbs.customs(), listing)
        if told := issuer.answer(request.path, verbs.token_keys()):
            return told
        return _discovered(request, found, verbs.customs(), listing)

    async def _stream(self, asked: Asked) -> Response | Upgrade:
        """The log of a pod, or a connection into it."""
        part, method = asked.target.subresource, asked.request.method
        if method != "GET" and (part == "log" or method != "POST"):
            raise not_allowed(asked.request, asked.target)
        if part == "log":
            return await logs.answer(self._opening, asked)
        if part == "portforward":
            return ports.answer(self._opening, asked)
        return processes.answer(self._opening, asked)

    def _about_this_one(self, request: Request) -> Response:
        """Told to everybody: that it lives, and which version it is."""
        if request.method not in ("GET", "HEAD"):
            message = f"{request.method} is not allowed on {request.path}"
            raise ApiError(Reason.METHOD_NOT_ALLOWED, message)
        if request.path in _VERSION:
            return Response(orjson.dumps(version()))
        if request.path == "/readyz":
            self._parts.ready()
        if request.flag("verbose"):
            text = f"[+]ping ok\n{request.path[1:]} check passed\n"
            return Response(text.encode(), TEXT)
        return Response(b"ok", TEXT)


def _is_large(answer: Response | Upgrade) -> TypeGuard[Response]:
    body = answer.body if isinstance(answer, Response) else b""
    if isinstance(body, bytes):
        return len(body) > LARGE_BYTES
    return isinstance(body, list) and sum(map(len, body)) > LARGE_BYTES


def _nothing(group: str, customs: discovery.Customs) -> Response:
    """The answer at a path where nothing is. Raises ApiError NotFound where the group is known."""
    if group and discovery.group(group, discovery.own(customs)) is None:
        return unknown()
    raise ApiError(Reason.NOT_FOUND, "the server could not find the requested resource")


def _discovered(
    request: Request,
    found: tuple[str, str, list[str]] | None,
    customs: discovery.Customs,
    listing: Listing,
) -> Response:
    """What groups, versions and resources there are."""
    path = request.path.rstrip("/")
    tree: dict[str, Any] | None
    if found is not None:
        tree = discovery.resources(found[0], found[1], customs)
        if tree is None:
            return _nothing(found[0], customs)
    elif path in ("/api", "/apis"):
        form = media.wanted(request.headers.get("Accept", ""), _AGGREGATED)
        if form.as_:
            tree = discovery.aggregated(path == "/api", form.version, listing.apis(customs))
            content_type = f"application/json;g=apidiscovery.k8s.io;v={form.version};as={form.as_}"
            return lasting(request, tree, content_type)
        tree = discovery.versions() if path == "/api" else discovery.groups(listing.apis(customs))
    elif path.startswith("/apis/"):
        tree = discovery.group(path.removeprefix("/apis/"), listing.apis(customs))
        tree = tree and {"kind": "APIGroup", "apiVersion": "v1", **tree}
    elif not path:
        tree = {"paths": sorted((*discovery.roots(listing.apis(customs)), *_LIVE, *_OTHERS))}
    else:
        tree = None
    if tree is None:
        return unknown()
    media.wanted(request.headers.get("Accept", ""), ("", _AGGREGATED[1]))
    return lasting(request, tree)
