"""What each aggregated API offers, as this control node last heard from its server.

One task an APIService asks: when the APIService, its Service or the endpoints change, and every
CHECK_S besides. Nobody waits for it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import NamedTuple

from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService, APIServiceSpec
from holdfast.api.objects.apiservices import states
from holdfast.api.objects.apiservices.rules import RESOURCE
from holdfast.control.aggregation import offers
from holdfast.control.aggregation.backends import Backends, root_of
from holdfast.control.cache import Cache, Update
from holdfast.control.webhooks import lines
from holdfast.control.webhooks.places import NowhereError

CHECK_S = 30.0
TIMEOUT_S = 5.0
"""Of one request, as in Kubernetes."""
PAUSE_S = 0.1
"""Least time between two checks: a check changes the status, which brings the next."""
AGAIN_S, AGAIN_S_MAX = 1.0, 10.0
"""After a failure; so much longer with each further one."""
FAILURES_MAX = 3
"""In a row, before an API that was available is not: one of its pods may be ending, or its node may
be on the way to a new leader."""
PASSED, FAILED = "Passed", "FailedDiscoveryCheck"
_SLICES = "endpointslices.discovery.k8s.io"


class Finding(NamedTuple):
    """The outcome of a check. reason, message: of the condition Available. schema: the hash of its
    OpenAPI v3 document, None = it has none."""

    reason: str
    message: str
    resources: tuple[offers.Resource, ...] = ()
    schema: str | None = None


@dataclass(slots=True)
class _Followed:
    """due: set by changes in the cache; its task waits."""

    item: APIService
    finding: Finding | None = None
    due: asyncio.Event = field(default_factory=asyncio.Event)
    task: asyncio.Task[None] = field(init=False)


class Catalog:
    """The findings. checked: set after every check; the leader's upkeep waits and clears it."""

    def __init__(self, cache: Cache, backends: Backends) -> None:
        self.backends = backends
        self.checked = asyncio.Event()
        self._cache = cache
        self._followed: dict[str, _Followed] = {}

    def finding(self, item: APIService) -> Finding | None:
        """The newest about this server, None = there is none yet."""
        followed = self._followed.get(item.metadata.name)
        return followed.finding if followed and _server(followed.item) == _server(item) else None

    def offer(self, item: APIService) -> Finding | None:
        """The same of an API that can be used, None = it cannot."""
        found = self.finding(item)
        return found if found and found.reason == PASSED and not states.unavailable(item) else None

    async def run(self) -> None:
        """Until cancelled."""
        changed = asyncio.Event()
        with contextlib.ExitStack() as ending:
            ending.callback(self.backends.close)
            ending.callback(self._cache.subscribe(RESOURCE, lambda _: changed.set()))
            for resource in ("services", _SLICES):
                ending.callback(self._cache.subscribe(resource, self._moved))
            async with asyncio.TaskGroup() as tasks:
                while True:
                    changed.clear()
                    self._follow(tasks)
                    await changed.wait()

    def _follow(self, tasks: asyncio.TaskGroup) -> None:
        wanted = {item.metadata.name: item for item in states.aggregated(self._cache)}
        for name, followed in list(self._followed.items()):
            if name not in wanted or _server(wanted[name]) != _server(followed.item):
                self._followed.pop(name).task.cancel()
            elif wanted[name] != followed.item:
                followed.item = wanted[name]
                followed.due.set()
        for name, item in wanted.items():
            if name not in self._followed:
                followed = self._followed[name] = _Followed(item)
                followed.task = tasks.create_task(self._keep(followed))

    def _moved(self, updates: Sequence[Update]) -> None:
        """Services or their slices changed."""
        if not self._followed:
            return
        changed = set()
        for entry in filter(None, (update.new or update.old for update in updates)):
            resource, namespace, name = entry.key
            if resource == _SLICES:
                name = entry.message.metadata.labels.get("kubernetes.io/service-name")
            changed.add((namespace, name))
        for followed in self._followed.values():
            service = followed.item.spec.service
            if (service.namespace, service.name) in changed:
                followed.due.set()

    async def _keep(self, followed: _Followed) -> None:
        failures = 0
        while True:
            followed.due.clear()
            found = await self._check(followed.item.spec)
            failures = failures + 1 if found.reason == FAILED else 0
            if not 0 < failures < FAILURES_MAX or states.unavailable(followed.item):
                followed.finding = found
                self.checked.set()
            await asyncio.sleep(PAUSE_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(failures * AGAIN_S, AGAIN_S_MAX) or CHECK_S):
                    await followed.due.wait()

    async def _check(self, spec: APIServiceSpec) -> Finding:
        root = root_of(spec)
        try:
            document = await self._get(spec, root)
            resources = await asyncio.to_thread(
                offers.resources, document, spec.group, spec.version
            )
        except NowhereError as error:
            return Finding(error.reason, f'{error} in namespace "{spec.service.namespace}"')
        except lines.FAILURES as error:
            return Finding(FAILED, f"GET {root} failed: {lines.why(error)}")
        schema = None
        with contextlib.suppress(*lines.FAILURES):  # an API works without one
            schema = offers.schema_hash(await self._get(spec, "/openapi/v3"), root)
        return Finding(PASSED, "all checks passed", resources, schema)

    async def _get(self, spec: APIServiceSpec, path: str) -> bytes:
        status, document = await self.backends.call(spec, "GET", path, TIMEOUT_S)
        if status != HTTPStatus.OK:
            raise ValueError(f"it answers with status {status}")
        return document


def _server(item: APIService) -> tuple[object, ...]:
    """What a finding depends on."""
    spec = item.spec
    return item.metadata.uid, spec.service, spec.caBundle, spec.insecureSkipTLSVerify
