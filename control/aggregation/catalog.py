"""Check the availability of aggregated APIs and cache their discovery documents.

Each control node runs one background task for each APIService. The task checks that APIService's
extension API server every CHECK_S, and whenever the APIService, its Service or its endpoints
change. Requests never wait for a check.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from operator import attrgetter
from typing import NamedTuple

from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService, APIServiceSpec
from holdfast.api.objects.rules.apiservices import RESOURCE
from holdfast.control import apiservice_status
from holdfast.control.aggregation import discovery_parser
from holdfast.control.aggregation.backends import ExtensionServerClient, api_root
from holdfast.control.cache import Cache, CacheUpdate
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.webhooks import connections
from holdfast.control.webhooks.resolver import NoEndpointError
from holdfast.system.process.concurrency import wait_for_event

CHECK_S = 30.0
TIMEOUT_S = 5.0
"""The time limit for one request, as in Kubernetes."""
PAUSE_S = 0.1
"""The minimum time between checks, because a check changes the status, which triggers another."""
RETRY_S, RETRY_S_MAX = 1.0, 10.0
"""The delay after a failure, which grows linearly with further failures, and its maximum."""
FAILURES_MAX = 3
"""Consecutive failures before an available API is marked unavailable.

A single failure may only mean that a pod is terminating or that its node is reconnecting to a new
leader.
"""
PASSED, FAILED = "Passed", "FailedDiscoveryCheck"
_SLICES = "endpointslices.discovery.k8s.io"


class DiscoveryResult(NamedTuple):
    """The result of checking an extension API server."""

    reason: str
    """The reason for the Available condition."""
    message: str
    """The message for the Available condition."""
    resources: tuple[discovery_parser.Resource, ...] = ()
    schema: str | None = None
    """The hash of its OpenAPI v3 document, or None if it has none."""


@dataclass(slots=True)
class _Monitor:
    """The state of the checks of one APIService."""

    item: APIService
    result: DiscoveryResult | None = None
    due: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when a change in the cache calls for a new check."""


class DiscoveryCatalog:
    """The latest check result of each aggregated API.

    The event `checked` is set after each new result. The leader's reconciler, which writes
    APIService status, waits for it and clears it.
    """

    def __init__(self, cache: Cache, backends: ExtensionServerClient) -> None:
        self.backends = backends
        self.checked = asyncio.Event()
        self._cache = cache
        self._tasks = asyncio.TaskGroup()
        self._monitors = TaskDispatcher[str, _Monitor](self._tasks, self._monitor)

    def latest_result(self, item: APIService) -> DiscoveryResult | None:
        """Return the latest result for an APIService's current server, or None if there is none."""
        monitor = self._monitors.get(item.metadata.name)
        return monitor.result if monitor and _has_same_server(monitor.item, item) else None

    def available_result(self, item: APIService) -> DiscoveryResult | None:
        """Return the latest result if the API is available, and otherwise None."""
        result = self.latest_result(item)
        passed = result is not None and result.reason == PASSED
        return result if passed and not apiservice_status.unavailable_reason(item) else None

    async def run(self) -> None:
        """Run the checks until cancelled."""
        changed = asyncio.Event()
        with contextlib.ExitStack() as stack:
            stack.callback(self.backends.close)
            stack.callback(self._cache.subscribe(RESOURCE, lambda _: changed.set()))
            for resource in ("services", _SLICES):
                stack.callback(self._cache.subscribe(resource, self._on_endpoints_changed))
            async with self._tasks:
                while True:
                    changed.clear()
                    self._sync_monitors()
                    await changed.wait()

    def _sync_monitors(self) -> None:
        wanted = {
            item.metadata.name: item for item in apiservice_status.list_aggregated(self._cache)
        }
        for name, monitor in list(self._monitors.items()):
            if name not in wanted or not _has_same_server(wanted[name], monitor.item):
                self._monitors.stop(name)
            elif wanted[name] != monitor.item:
                monitor.item = wanted[name]
                monitor.due.set()
        for name, item in wanted.items():
            self._monitors.start(name, _Monitor(item))

    def _on_endpoints_changed(self, updates: Sequence[CacheUpdate]) -> None:
        """Trigger a check of the APIServices whose Service or EndpointSlices changed."""
        if not self._monitors:
            return
        changed = set()
        for entry in (update.entry for update in updates):
            resource, namespace, name = entry.key
            if resource == _SLICES:
                name = entry.message.metadata.labels.get("kubernetes.io/service-name")
            changed.add((namespace, name))
        for monitor in self._monitors.values():
            service = monitor.item.spec.service
            if (service.namespace, service.name) in changed:
                monitor.due.set()

    async def _monitor(self, monitor: _Monitor) -> None:
        failures = 0
        while True:
            monitor.due.clear()
            result = await self._check(monitor.item.spec)
            failures = failures + 1 if result.reason == FAILED else 0
            is_tolerated = 0 < failures < FAILURES_MAX
            if not is_tolerated or apiservice_status.unavailable_reason(monitor.item):
                monitor.result = result
                self.checked.set()
            await asyncio.sleep(PAUSE_S)
            await wait_for_event(monitor.due, min(failures * RETRY_S, RETRY_S_MAX) or CHECK_S)

    async def _check(self, spec: APIServiceSpec) -> DiscoveryResult:
        root = api_root(spec)
        try:
            document = await self._get(spec, root)
            resources = await asyncio.to_thread(
                discovery_parser.parse_resources, document, spec.group, spec.version
            )
        except NoEndpointError as error:
            return DiscoveryResult(error.reason, f'{error} in namespace "{spec.service.namespace}"')
        except connections.FAILURES as error:
            return DiscoveryResult(
                FAILED, f"GET {root} failed: {connections.describe_error(error)}"
            )
        schema = None
        with contextlib.suppress(*connections.FAILURES):  # the OpenAPI document is optional
            schema = discovery_parser.schema_hash(await self._get(spec, "/openapi/v3"), root)
        return DiscoveryResult(PASSED, "all checks passed", resources, schema)

    async def _get(self, spec: APIServiceSpec, path: str) -> bytes:
        status, document = await self.backends.call(spec, "GET", path, TIMEOUT_S)
        if status != HTTPStatus.OK:
            raise ValueError(f"the server returned status {status}")
        return document


def _has_same_server(item: APIService, other: APIService) -> bool:
    """Return whether two APIServices have the same server. A change invalidates a result."""
    read = attrgetter("metadata.uid", "spec.service", "spec.caBundle", "spec.insecureSkipTLSVerify")
    return read(item) == read(other)
