"""Hands requests on to the servers of aggregated APIs, for callers whose roles allow them.

A request waits for such a server without a turn, so one that hangs slows no other API down. It
counts as one of the caller's streams instead.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections import Counter
from collections.abc import Iterator

from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.objects.apiservices import states
from holdfast.api.objects.apiservices.rules import RESOURCE, name_of
from holdfast.control.access import allow
from holdfast.control.aggregation.backends import root_of
from holdfast.control.aggregation.catalog import Catalog
from holdfast.control.audit import calls
from holdfast.control.audit.policy import Asked
from holdfast.control.cache import Cache
from holdfast.control.registry.strategies.namespaces import terminating
from holdfast.control.rest import paths, statuses
from holdfast.control.rest.aggregated.listing import Listing
from holdfast.control.rest.messages import Request, Response, Upgrade
from holdfast.control.rest.streams import relay
from holdfast.control.verbs.fairness.turns import RETRY_S, Turns
from holdfast.control.webhooks import lines

ANSWER_S = 60.0
"""Until an answer begins."""
WAITING_MAX = 100
"""Requests to one API whose answers have not begun; each holds its body in our memory."""
_SCHEMAS = "/openapi/v3/"


class Aggregated:
    """All of them, on one control node."""

    def __init__(self, cache: Cache, catalog: Catalog, turns: Turns) -> None:
        self.listing = Listing(cache, catalog)
        self._cache = cache
        self._backends = catalog.backends
        self._turns = turns
        self._waiting: Counter[str] = Counter()

    def serving(self, path: str, found: tuple[str, str, list[str]] | None) -> APIService | None:
        """Whose Service answers at a path, None = we do. found: `paths.group_of` it."""
        if found is None and path.startswith(_SCHEMAS):
            found = paths.group_of(path.removeprefix(_SCHEMAS))
            if found is not None and found[2]:
                return None
        if found is None or not found[0]:
            return None
        entry = self._cache.get(RESOURCE, "", name_of(found[0], found[1]))
        if entry is None:
            return None
        item: APIService = entry.message
        return item if item.spec.HasField("service") and item.spec.group == found[0] else None

    async def answer(
        self, item: APIService, request: Request, identity: Identity
    ) -> Response | Upgrade:
        """What its server answers. Raises ApiError."""
        lasts = self._allow(request, identity) == "watch" or "Upgrade" in request.headers
        if why := states.unavailable(item):
            return _failed(Reason.UNAVAILABLE, why)
        name = item.metadata.name
        with self._waits(name), contextlib.ExitStack() as failed:
            ending = failed.enter_context(contextlib.ExitStack())
            ending.enter_context(self._turns.stay(identity))
            try:
                async with asyncio.timeout(ANSWER_S):
                    answered = await self._ask(item, request, identity, ending)
            except lines.FAILURES as error:
                reason = Reason.TIMEOUT if isinstance(error, TimeoutError) else Reason.UNAVAILABLE
                return _failed(reason, f'APIService "{name}" failed: {lines.why(error)}')
            failed.pop_all()
        if lasts:
            calls.started()
        return answered

    async def _ask(
        self, item: APIService, request: Request, identity: Identity, ending: contextlib.ExitStack
    ) -> Response | Upgrade:
        """ending: closed when the answer is over."""
        reply = await self._backends.ask(item.spec, identity, relay.message(request, request.path))
        ending.callback(reply.finish)
        location = dict(reply.head.headers).get(b"location", b"")
        # A client would take its credentials along. A schema whose hash is old leads to itself.
        is_own = location.startswith(f"/openapi/v3{root_of(item.spec)}?".encode())
        if reply.head.status_code // 100 == 3 and location and not is_own:
            raise ValueError("it answers with a redirect, and those are not passed on")
        return await relay.answer(request, reply, ending.close)

    def _allow(self, request: Request, identity: Identity) -> str:
        """The verb that the caller may use. Raises ApiError."""
        relay.verb(request)
        if not {"", ".", ".."}.isdisjoint(request.path[1:].removesuffix("/").split("/")):
            # The server might take it for another path than the one that is judged here.
            raise ApiError(Reason.BAD_REQUEST, 'no part of the path may be empty, "." or ".."')
        asked = paths.about(request)
        resource, (plural, group) = asked.resource, asked.plural_and_group
        calls.handed_on(
            Asked(
                asked.verb,
                asked.path,
                group,
                plural,
                asked.namespace,
                asked.name,
                asked.subresource,
            )
        )
        allow(
            identity, asked.verb, resource, group=group, namespace=asked.namespace,
            name=asked.name, subresource=asked.subresource, path=asked.path, view=self._cache,
        )  # fmt: skip
        if asked.verb == "create" and not asked.name:
            # The server may hear of a namespace's end only after it was emptied.
            around = self._cache.get("namespaces", "", asked.namespace)
            if around is not None and around.message.metadata.HasField("deletionTimestamp"):
                raise terminating(resource, asked.namespace, "")
        return asked.verb

    @contextlib.contextmanager
    def _waits(self, name: str) -> Iterator[None]:
        if self._waiting[name] >= WAITING_MAX:
            why = f'{WAITING_MAX} requests wait for APIService "{name}": try again in {RETRY_S} s'
            raise ApiError(Reason.TOO_MANY_REQUESTS, why, retry_after_s=RETRY_S)
        self._waiting[name] += 1
        try:
            yield
        finally:
            self._waiting[name] -= 1
            if not self._waiting[name]:
                del self._waiting[name]


def _failed(reason: Reason, message: str) -> Response:
    """Without Retry-After, on which client-go tries ten times: discovery would wait for a server
    that is down, and a write might happen twice."""
    error = ApiError(reason, message)
    calls.refused(error)
    return dataclasses.replace(statuses.refused(error), headers={})
