"""Authorize requests for aggregated APIs, and proxy them to their extension API servers.

A proxied request holds no flow control seats, so a server that hangs does not slow other APIs. It
counts as one of the caller's long-running requests instead.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections import Counter
from collections.abc import Iterator

from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.objects.rules.apiservices import RESOURCE, name_of
from holdfast.control import apiservice_status
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.aggregation.backends import api_root
from holdfast.control.aggregation.catalog import DiscoveryCatalog
from holdfast.control.audit import recording
from holdfast.control.audit.policy import AuditAttributes
from holdfast.control.cache import Cache
from holdfast.control.registry.strategies.namespaces import terminating_error
from holdfast.control.rest import paths, statuses
from holdfast.control.rest.aggregated.api_list import ApiList
from holdfast.control.rest.messages import RestRequest, RestResponse, UpgradeResponse
from holdfast.control.rest.streams import relay
from holdfast.control.verbs.flowcontrol.controller import RETRY_S, FlowController
from holdfast.control.webhooks import connections
from holdfast.system.process import concurrency

RESPONSE_S = 60.0
"""The time limit for the response headers."""
WAITING_MAX = 100
"""The most requests that may await one API's response. Each holds its body in memory."""
_SCHEMAS = "/openapi/v3/"


class AggregatorProxy:
    """Proxies requests to all aggregated APIs."""

    def __init__(
        self, cache: Cache, catalog: DiscoveryCatalog, flow_control: FlowController
    ) -> None:
        self.api_list = ApiList(cache, catalog)
        self._cache = cache
        self._backends = catalog.backends
        self._flow_control = flow_control
        self._waiting: Counter[str] = Counter()

    def find_service(
        self, path: str, path_parts: tuple[str, str, list[str]] | None
    ) -> APIService | None:
        """Return the APIService that serves a path, or None if the path is served locally.

        `path_parts` is the result of `paths.split_group_version` for the path: the group, the
        version and the remaining segments.
        """
        if path_parts is None and path.startswith(_SCHEMAS):
            path_parts = paths.split_group_version(path.removeprefix(_SCHEMAS))
            if path_parts is not None and path_parts[2]:
                return None
        if path_parts is None or not path_parts[0]:
            return None
        entry = self._cache.get(RESOURCE, "", name_of(path_parts[0], path_parts[1]))
        if entry is None:
            return None
        api_service: APIService = entry.message
        spec = api_service.spec
        return api_service if spec.HasField("service") and spec.group == path_parts[0] else None

    async def handle(
        self, item: APIService, request: RestRequest, identity: Identity
    ) -> RestResponse | UpgradeResponse:
        """Proxy a request to the server of the APIService `item`, and return its response.

        Raises ApiError.
        """
        verb = self._authorize(request, identity)
        if unavailable := apiservice_status.unavailable_reason(item):
            return _error_response(Reason.UNAVAILABLE, unavailable)
        name = item.metadata.name
        with self._count_waiting(name), contextlib.ExitStack() as on_failure:
            cleanup = on_failure.enter_context(contextlib.ExitStack())
            cleanup.enter_context(self._flow_control.acquire_long_running(identity))
            try:
                async with concurrency.timeout(RESPONSE_S):
                    response = await self._forward(item, request, identity, cleanup)
            except connections.FAILURES as error:
                reason = Reason.TIMEOUT if isinstance(error, TimeoutError) else Reason.UNAVAILABLE
                return _error_response(
                    reason, f'APIService "{name}" failed: {connections.describe_error(error)}'
                )
            on_failure.pop_all()
        if verb == "watch" or "Upgrade" in request.headers:
            recording.record_started()
        return response

    async def _forward(
        self,
        api_service: APIService,
        request: RestRequest,
        identity: Identity,
        cleanup: contextlib.ExitStack,
    ) -> RestResponse | UpgradeResponse:
        """Send the request. `cleanup` is closed when the response is complete."""
        reply = await self._backends.send(
            api_service.spec, identity, relay.backend_request(request, request.path)
        )
        cleanup.callback(reply.finish)
        location = dict(reply.head.headers).get(b"location", b"")
        # A client would send its credentials to the redirect target. The only redirect allowed is
        # to this API's own OpenAPI document: servers send it when the requested hash is outdated.
        is_own_schema = location.startswith(f"/openapi/v3{api_root(api_service.spec)}?".encode())
        if reply.head.status_code // 100 == 3 and location and not is_own_schema:
            raise ValueError("it returned a redirect, which is not forwarded")
        return await relay.client_response(request, reply, cleanup.close)

    def _authorize(self, request: RestRequest, identity: Identity) -> str:
        """Authorize a request and return its verb. Raises ApiError."""
        relay.rbac_verb(request)  # only to reject an unsupported method
        if not {"", ".", ".."}.isdisjoint(request.path[1:].removesuffix("/").split("/")):
            # The server might resolve this to a different path than the one authorized here.
            raise ApiError(Reason.BAD_REQUEST, 'no part of the path may be empty, "." or ".."')
        attributes = paths.request_attributes(request)
        resource, (plural, group) = attributes.resource, attributes.plural_and_group
        recording.record_proxied(
            AuditAttributes(
                attributes.verb,
                attributes.path,
                group,
                plural,
                attributes.namespace,
                attributes.name,
                attributes.subresource,
            )
        )
        authorize_continuously(
            identity,
            attributes.verb,
            resource,
            group=group,
            namespace=attributes.namespace,
            name=attributes.name,
            subresource=attributes.subresource,
            path=attributes.path,
            view=self._cache,
        )
        if attributes.verb == "create" and not attributes.name:
            # Reject creates in a terminating namespace here. The extension server might learn of
            # the deletion only after the namespace has been emptied, and accept a new object.
            entry = self._cache.get("namespaces", "", attributes.namespace)
            if entry is not None and entry.message.metadata.HasField("deletionTimestamp"):
                raise terminating_error(resource, attributes.namespace, "")
        return attributes.verb

    @contextlib.contextmanager
    def _count_waiting(self, name: str) -> Iterator[None]:
        """Count a request as awaiting an APIService's response, or raise TooManyRequests."""
        if self._waiting[name] >= WAITING_MAX:
            message = f'{WAITING_MAX} requests await APIService "{name}": try again in {RETRY_S} s'
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=RETRY_S)
        self._waiting[name] += 1
        try:
            yield
        finally:
            self._waiting[name] -= 1
            if not self._waiting[name]:
                del self._waiting[name]


def _error_response(reason: Reason, message: str) -> RestResponse:
    """Return an error response without Retry-After.

    That header makes client-go retry ten times, so discovery would wait for a server that is down
    and a write could happen twice.
    """
    error = ApiError(reason, message)
    recording.record_error(error)
    return dataclasses.replace(statuses.error_response(error), headers={})
