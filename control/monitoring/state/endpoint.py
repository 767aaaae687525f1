"""Serves /metrics/state: streams the metrics of the cluster's objects in time slices.

Dashboards add these series up, so each must reach Prometheus once. Only the leader serves them,
unless the request has `stale=true`, which is for a scraper that reaches all control nodes through
one address. Nobody serves the `kube_*` series while kube-state-metrics is installed.

That is recognized by its ClusterRoleBinding, because a tenant could fake its pod. The series name
every object, so they have a permission of their own. Requiring `list` instead would give Prometheus
all Secrets.
"""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from functools import cache
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.feature_table import register_features
from holdfast.control.cache import Cache
from holdfast.control.monitoring.state import samples
from holdfast.control.monitoring.state.samples import StateKind
from holdfast.control.rest.messages import RestRequest, RestResponse
from holdfast.control.timeslice import Slices

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
SCRAPES_MAX = 4
"""The most scrapes in progress on one control node."""
SCRAPE_S = 120.0
"""A client that has not read the whole response within this time is disconnected."""
BATCH_OBJECTS = 50
"""The number of objects that are handled between two checks of the time slice."""
PAGE_OBJECTS = 2_000
CHUNK_CHARACTERS = 64 << 10
_BINDINGS = "clusterrolebindings.rbac.authorization.k8s.io"
_REPLACEMENT = "kube-state-metrics"
_SERVED = (
    "# HELP holdfast_state_metrics_served Whether this response has the kube_* series.\n"
    "# TYPE holdfast_state_metrics_served gauge\n"
    "holdfast_state_metrics_served {:d}\n"
)


@cache
def own_kinds() -> tuple[StateKind, ...]:
    """Return the kinds that kube-state-metrics lacks, which are served even if it is installed."""
    from holdfast.control.monitoring.state.cluster import TLS_SECRETS

    return tuple(register_features("control", "metrics", [TLS_SECRETS]))


class StateEndpoint:
    """Responds to authorized scrapes. `leads` returns whether this control node is the leader."""

    def __init__(self, cache: Cache, leads: Callable[[], bool]) -> None:
        self._cache = cache
        self._leads = leads
        self._scrapes = 0

    def respond(self, request: RestRequest) -> RestResponse:
        """Return a streamed response. Call it in the task that sends it. Raises ApiError."""
        is_responsible = request.flag("stale") or self._leads()
        if self._scrapes >= SCRAPES_MAX:
            message = f"{SCRAPES_MAX} scrapes of /metrics/state are in progress: try again later"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=5)
        task = asyncio.current_task()
        assert task is not None
        deadline = asyncio.get_running_loop().call_later(SCRAPE_S, task.cancel)
        self._scrapes += 1

        def close() -> None:
            deadline.cancel()
            self._scrapes -= 1

        body, headers = self._chunks(is_responsible), {}
        if "gzip" in request.headers.get("Accept-Encoding", ""):
            body, headers = _compressed(body), {"Content-Encoding": "gzip"}
        return RestResponse(body, CONTENT_TYPE, headers=headers, close=close)

    async def _chunks(self, is_responsible: bool) -> AsyncGenerator[bytes, None]:
        # Imported here, so that a cluster without Prometheus does not load them.
        from holdfast.control.monitoring.state import cluster, pods, workloads

        slices = Slices()
        is_served = is_responsible and not await self._is_replaced(slices)
        state_kinds = [*own_kinds()] if is_responsible else []
        if is_served:
            state_kinds += [*cluster.KINDS, *workloads.KINDS, pods.PODS]
        text = _SERVED.format(is_served)
        for kind in state_kinds:
            batches = await self._batches(kind, slices)
            if not batches:
                continue
            for family in kind.families:
                text += samples.header(kind, family)
                for batch in batches:
                    text += samples.lines(kind, family, batch)
                    if len(text) >= CHUNK_CHARACTERS:
                        yield text.encode()
                        text = ""
                    await slices.pause()
        yield text.encode()

    async def _is_replaced(self, slices: Slices) -> bool:
        """Return whether kube-state-metrics is installed.

        Its ClusterRoleBinding is the evidence. Any user of a namespace could create a pod or a
        Service with its label, and so silence the cluster's alerts.
        """
        for binding in await self._messages(_BINDINGS, slices):
            if binding.metadata.labels.get("app.kubernetes.io/name") == _REPLACEMENT:
                return True
            await slices.pause()
        return False

    async def _batches(self, kind: StateKind, slices: Slices) -> list[Sequence[tuple[str, Any]]]:
        """Return a kind's objects with their identities, so that all families see the same ones."""
        messages = await self._messages(kind.resource, slices)
        batches: list[Sequence[tuple[str, Any]]] = []
        for start in range(0, len(messages), BATCH_OBJECTS):
            batch = messages[start : start + BATCH_OBJECTS]
            batches.append([(kind.identity(message), message) for message in batch])
            await slices.pause()
        return batches

    async def _messages(self, resource: str, slices: Slices) -> list[Any]:
        messages: list[Any] = []
        after = None
        while page := self._cache.list(resource, after=after, limit=PAGE_OBJECTS):
            messages += [entry.message for entry in page]
            after = page[-1].key
            await slices.pause()
        return messages


async def _compressed(chunks: AsyncGenerator[bytes, None]) -> AsyncGenerator[bytes, None]:
    gzip = zlib.compressobj(1, wbits=zlib.MAX_WBITS | 16)
    async with aclosing(chunks):
        async for chunk in chunks:
            yield gzip.compress(chunk)
    yield gzip.flush()
