"""Feeds the leader's commits and its nodes' reports to a `ChangeTracker`, and exports the traces.

Traces live in memory for one term. A trace is exported once, when its change is closed. An
unexpected error discards them, because it must not reach the store or a node's session.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.tracing.otlp_spans import ExportedSpan
from holdfast.api.messages import copy_of
from holdfast.control.features.tracing import spans
from holdfast.control.features.tracing.exporter import SpanExporter, SpanSource
from holdfast.control.features.tracing.records import KINDS, PODS, TEXT_CHARACTERS_MAX, TraceRecord
from holdfast.control.features.tracing.tracker import ChangeTracker
from holdfast.control.registry import Intent, IntentVerb, pod_secrets
from holdfast.control.timeslice import Slices
from holdfast.control.trace_context import caller_trace

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.sessions_pb2 import PodStep
    from holdfast.api.values.traceparent import TraceParent
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.registry.drafts import Draft
    from holdfast.control.registry.observers import ObservedCommit

SLICES = "endpointslices.discovery.k8s.io"
CLOSE_EVERY_S = 1.0
"""The interval between checks for finished changes, while any is open."""
WRITE_SPANS_MAX = 100
"""The most spans for the writes of one commit that begin no change."""
_SOURCE = SpanSource("holdfast-control")
_RETRIED = (Reason.ALREADY_EXISTS, Reason.CONFLICT)

_UpdateHandler = Callable[[ChangeTracker, Sequence["CacheUpdate"], float], None]

log = structlog.get_logger()


class ChangeTracer:
    """Traces changes while `lead` runs. It is the sessions' `ProgressObserver`."""

    def __init__(
        self,
        cache: Cache,
        clock: Callable[[], float],
        random_bits: Callable[[int], int],
        proxies_revision: Callable[[], float],
        exporter: SpanExporter | None = None,
    ) -> None:
        """`clock` returns Unix seconds. `exporter` is None without a collector."""
        self.clock = clock
        self._cache = cache
        self._random_bits = random_bits
        self._new_tracker = partial(ChangeTracker, random_bits, proxies_revision)
        self.tracker = self._new_tracker()
        self._exporter = exporter
        self._has_open_changes = asyncio.Event()

    async def lead(self, _term: int = 0) -> None:
        """Trace changes until cancelled, and then forget them."""
        self.tracker = self._new_tracker()
        handlers: dict[str, _UpdateHandler] = dict.fromkeys(KINDS, ChangeTracker.workloads_changed)
        handlers |= {PODS: ChangeTracker.pods_changed, SLICES: ChangeTracker.slices_changed}
        unsubscribers = [
            self._cache.subscribe(resource, partial(self._on_updates, handler))
            for resource, handler in handlers.items()
        ]
        try:
            while True:
                await self._has_open_changes.wait()
                await asyncio.sleep(CLOSE_EVERY_S)
                with self._discarding_on_error():
                    await self._export(self.tracker.close_finished(self.clock()))
                if not self.tracker.open:
                    self._has_open_changes.clear()
        finally:
            for unsubscribe in unsubscribers:
                unsubscribe()
            self.tracker = self._new_tracker()

    def on_commit(self, commit: ObservedCommit) -> None:
        """Attribute changes to the request that made them. This is a `CommitObserver`."""
        caller, unattributed = commit.caller, self.tracker.unattributed
        if caller.node:
            return
        parent = caller_trace()
        other_writes: list[tuple[Intent, Draft]] = []
        if unattributed or parent:
            for intent, draft, revision in commit.writes():
                if change := unattributed.pop(revision, None):
                    change.requested_at = commit.request.context.now
                    change.user, change.parent = caller.name, parent
                else:
                    other_writes.append((intent, draft))
        for position, draft in zip(commit.positions, commit.drafts, strict=True):
            if isinstance(draft.result, ApiError) and not draft.transient:
                other_writes.append((commit.request.intents[position], draft))
                self._on_rejection(commit.request.intents[position], draft.result, caller)
        if parent is not None and parent.is_sampled:
            self._export_writes(other_writes[:WRITE_SPANS_MAX], parent, commit)

    def steps_reported(self, node: str, steps: Iterable[PodStep]) -> None:
        """Handle a node's report on the starts of its pods."""
        with self._discarding_on_error():
            redacted = (self._redact(node, step) if step.error else step for step in steps)
            self.tracker.steps_reported(node, redacted, self.clock())

    def _redact(self, node: str, step: PodStep) -> PodStep:
        # Every failure of every probe is reported, and most of them belong to no trace.
        if self.tracker.follows(step):
            step, pod = copy_of(step), (step.namespace, step.pod)
            step.error = pod_secrets.redact_report(step.error, node, *pod, self._cache)
        return step

    def proxy_applied(self, proxy: str, revision: int, ago_s: float) -> None:
        """Note that a proxy applied an EndpointSlice revision `ago_s` seconds ago."""
        if self.tracker.applied_by(proxy) == revision:  # true of nearly every heartbeat
            return
        now = self.clock()
        with self._discarding_on_error():
            self.tracker.proxy_applied(proxy, revision, now - ago_s, now)

    @contextlib.contextmanager
    def _discarding_on_error(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            log.exception("traces discarded")
            self.tracker = self._new_tracker()

    def _on_updates(self, handler: _UpdateHandler, updates: list[CacheUpdate]) -> None:
        with self._discarding_on_error():
            handler(self.tracker, updates, self.clock())
        if self.tracker.open:
            self._has_open_changes.set()

    def _on_rejection(self, intent: Intent, error: ApiError, identity: Identity) -> None:
        creates_pod = intent.resource == PODS and intent.verb is IntentVerb.CREATE
        if creates_pod and identity.is_controller and error.reason not in _RETRIED:
            for owner in intent.message.metadata.ownerReferences:
                self.tracker.creation_rejected(owner.uid, error.message)

    async def _export(self, changes: Sequence[TraceRecord]) -> None:
        if self._exporter is None:
            return
        slices = Slices()
        for change in changes:
            if change.parent is None or change.parent.is_sampled:
                scope, lagging = spans.TraceScope(change.pods), self.tracker.lagging_proxies
                trace = spans.build_trace(change, scope, lagging, change.closed_at)
                for span in spans.exported_spans(change, trace):
                    self._exporter.add(_SOURCE, [span.encode()])
                    await slices.pause()

    def _export_writes(
        self,
        writes: Sequence[tuple[Intent, Draft]],
        parent: TraceParent,
        commit: ObservedCommit,
    ) -> None:
        """Export a span for each write that begins no change, such as that of a ConfigMap."""
        if self._exporter is None:
            return
        started_at = commit.request.context.now
        duration_us = max(round((self.clock() - started_at) * 1e6), 0)
        for intent, draft in writes:
            (_, namespace, name), result = draft.key, draft.result
            detail = f"{intent.verb} {intent.resource} {name}"[:TEXT_CHARACTERS_MAX].strip()
            span = ExportedSpan(
                parent.trace_id,
                f"{self._random_bits(64):016x}",
                parent.span_id,
                spans.API_WRITE,
                round(started_at * 1e6),
                duration_us,
                {
                    "k8s.namespace.name": namespace,
                    "user.name": commit.caller.name,
                    "holdfast.detail": detail,
                },
                # Only the reason, because a message may quote the values of a Secret.
                str(result.reason) if isinstance(result, ApiError) else "",
                is_server=True,
            )
            self._exporter.add(_SOURCE, [span.encode()])
