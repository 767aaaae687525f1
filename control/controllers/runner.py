"""The controller runner: dispatches updates, calls `reconcile` and performs the decisions.

The runner works in short time slices. It reconciles only in the leader, once that control node has
applied a Raft entry of its own term, so the cache is up to date. A follower may call the event
handlers long before that (see `cluster.standby`). The runner guarantees the following:

- Every update reaches every event handler, once and in order, before the next reconcile. Counts
  kept by handlers are therefore as current as the cache.
- A key has at most one commit in flight, and a commit returns only after the cache has applied it.
  A reconcile therefore always sees its own writes.
- Only a `TemplateHandler` gets the updates of templates, and reconciles keys in their namespaces.
- If a reconcile raises, the error is logged with its key and the key backs off. Other keys are not
  affected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import structlog

from holdfast.api import identity, kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers import background
from holdfast.control.controllers.failures import ControllerFailures
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    Controller,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
    RequestObserver,
    TemplateHandler,
    WriteAction,
)
from holdfast.control.controllers.workqueue import ReconcileResult, WorkQueue
from holdfast.control.informer import Informer
from holdfast.control.registry.intents import IntentVerb
from holdfast.control.sessions.drivers import CsiCaller, CsiDriverError
from holdfast.control.timeslice import SLICE_S

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry, WriteResult
    from holdfast.control.sessions.image_pulls import NodeImages
    from holdfast.control.sessions.metric_subscriptions import MetricSubscription
    from holdfast.control.sessions.request_metrics import FinishedRequests

CSI_CALLS_MAX = 32
"""The most concurrent CSI calls of one controller. Its other keys wait."""
WEBHOOK_WAITS_MAX = 64
"""The most keys of one controller whose writes may be waiting for admission webhooks.

Further keys that need webhooks back off, so that keys that need none can proceed.
"""
CONGESTED_PODS_PER_S = 200
"""How fast one workload gets new pods while the nodes' writes are congested."""
PACED_PODS_MIN = 100
"""A decision that creates fewer pods than this is never followed by a pause."""
COMMITS_MAX = 2
"""The most commits of one controller in flight: one is prepared while another is written."""
SPINS_MAX, SPIN_PAUSE_S = 2000, 0.1
"""How often a key may continue at once without a write, and how long it then rests each time."""
THREADS_MAX = 2
"""The most deferred decisions that are computed at once. The keys of further ones wait."""
CONFLICTS = (Reason.CONFLICT, Reason.ALREADY_EXISTS, Reason.NOT_FOUND)
"""The errors which mean that another writer was faster."""

log = structlog.get_logger()


class RoutingSink(Protocol):
    """Receives the controllers' items for the gateway's routing table."""

    def put(self, source: Hashable, items: Sequence[RoutingItem]) -> None:
        """Replace the items of one key of one controller."""

    def mark_synced(self) -> None:
        """Called once, when all objects that existed at the start have been reconciled."""


@dataclass(slots=True)
class ControllerCounters:
    """Running totals for one controller."""

    reconciles: int = 0
    writes: int = 0
    rejected: int = 0
    """Individual writes that were rejected."""
    exceptions: int = 0
    """Exceptions from event handlers, reconciles, CSI calls and commits."""


class ControllerWorker:
    """One controller with its workqueue and its tasks in flight."""

    def __init__(self, controller: Controller) -> None:
        self.controller = controller
        self.queue = WorkQueue(controller.interval_s)
        self.counters = ControllerCounters()
        self.identity = identity.for_controller(controller.name)
        self.handles_templates = isinstance(controller, TemplateHandler)
        self.commits: dict[asyncio.Task[None], None] = {}
        self.csi_calls: dict[asyncio.Task[None], None] = {}
        self.calls: dict[asyncio.Task[None], None] = {}
        self.webhook_waits: dict[asyncio.Task[None], None] = {}  # commits that wait for webhooks
        self.deferred: dict[asyncio.Task[None], None] = {}
        self.initial_keys: set[ReconcileKey] | None = None
        """The keys of the objects that existed at the start, until each has been reconciled."""
        self.spins: dict[ReconcileKey, int] = {}
        """How often in a row each key has asked to continue at once, without a write."""


class ControllerRunner:
    """Runs a list of controllers. `clock` returns Unix seconds, and `recorder` receives Events."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        controllers: Sequence[Controller],
        clock: Callable[[], float],
        recorder: EventRecorder,
        drivers: CsiCaller | None = None,
        subscribe: Callable[[object, MetricSubscription], None] | None = None,
        images: NodeImages | None = None,
    ) -> None:
        """Create the runner. `drivers` performs CSI calls, and may be None if none are made."""
        self._is_congested: Callable[[], bool] = lambda: False
        self._drivers, self._images = drivers, images
        self.follow = subscribe
        """The callback that sets the pod metrics subscription of an autoscaler's key.

        It is None if no controller needs pod metrics.
        """
        self._routing: RoutingSink | None = None
        self._awaits_sync = False
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._recorder = recorder
        self._workers = [ControllerWorker(controller) for controller in controllers]
        self._routes: dict[str, list[tuple[ControllerWorker, EventHandler]]] = {}
        for worker in self._workers:
            for resource, handler in worker.controller.event_handlers.items():
                self._routes.setdefault(resource, []).append((worker, handler))
        self._request_observers = [
            (worker, worker.controller)
            for worker in self._workers
            if isinstance(worker.controller, RequestObserver)
        ]
        self.informer = Informer(cache, self._routes, self._dispatch)
        self.failures = ControllerFailures()
        self._term = 0
        self._threads = asyncio.Semaphore(THREADS_MAX)

    @property
    def counters(self) -> dict[str, ControllerCounters]:
        """Return the counters by controller name."""
        return {worker.controller.name: worker.counters for worker in self._workers}

    @property
    def queues(self) -> dict[str, WorkQueue]:
        """Return the workqueues by controller name."""
        return {worker.controller.name: worker.queue for worker in self._workers}

    @property
    def queue_depths(self) -> dict[str, int]:
        """Return the number of keys that are queued or in progress, by controller name."""
        return {
            worker.controller.name: len(worker.queue) + worker.queue.busy
            for worker in self._workers
        }

    async def run(
        self,
        term: int = 0,
        routing: RoutingSink | None = None,
        is_congested: Callable[[], bool] = lambda: False,
    ) -> None:
        """Reconcile until cancelled. Every commit carries `term`, the leader's term.

        While `is_congested` reports that the nodes' writes have to wait, the scheduler binds pods
        slowly. Large workloads then grow slowly too, so that they do not fill its queue.
        """
        self._term, self._is_congested = term, is_congested
        self._routing, self._awaits_sync = routing, routing is not None
        for worker in self._workers:
            worker.queue.demote_ready(self._clock())  # the keys that a warmup has queued
        await self.informer.run(self._round, self._timeout_s)

    def close(self) -> None:
        """Detach the runner and its controllers from the cache for good.

        This breaks their reference cycles, which are never collected once they are frozen.
        """
        self.informer.close()
        for worker in self._workers:
            getattr(worker.controller, "__dict__", {}).pop("event_handlers", None)

    def enqueue(self, controller: Controller, keys: Iterable[ReconcileKey]) -> None:
        """Queue keys because of a change outside the cache."""
        worker = next(worker for worker in self._workers if worker.controller is controller)
        for key in keys:
            worker.queue.add(key, self._clock())
        self.informer.wake()

    def deliver_requests(self, finished: FinishedRequests) -> None:
        """Pass finished requests to the controllers that count them."""
        for worker, observer in self._request_observers:
            try:
                for key in observer.observe_requests(self._cache, finished):
                    worker.queue.add(key, self._clock())
                    self.informer.wake()
            except Exception:
                worker.counters.exceptions += 1
                log.exception("event handler failed", controller=worker.controller.name)

    def _dispatch(self, resource: str, updates: Sequence[CacheUpdate]) -> None:
        now, view, routes = self._clock(), self._cache, self._routes[resource]
        may_be_templates = resource in template_namespaces.KINDS or resource == kinds.CUSTOM
        if may_be_templates and len(updates) > 1:  # Most batches have only one namespace.
            namespaces = {update.entry.key.namespace for update in updates}
            may_be_templates = any(
                template_namespaces.target_namespace(view, name) for name in namespaces
            )
        for update in updates:
            entry = update.new or update.old
            is_template = (
                may_be_templates and entry and template_namespaces.is_template(view, *entry.key)
            )
            for worker, handler in routes:
                if is_template and not worker.handles_templates:
                    continue
                try:
                    for key in handler(view, update):
                        worker.queue.add(key, now)
                except Exception:
                    worker.counters.exceptions += 1
                    log.exception("event handler failed", controller=worker.controller.name)

    async def _round(self) -> bool:
        """Run all controllers for one time slice. Return False if none had anything to do."""
        time = asyncio.get_running_loop().time
        slice_end = time() + SLICE_S
        busy = False
        for worker in self._workers:
            if self._awaits_sync and worker.initial_keys is None:
                worker.initial_keys = worker.queue.ready_keys
            if not worker.queue.is_idle:
                busy = self._run_worker(worker, slice_end, time) or busy
        if self._routing is not None and self._awaits_sync and self._has_synced():
            self._awaits_sync = False
            self._routing.mark_synced()
        return busy

    def _has_synced(self) -> bool:
        """Return whether the initial keys are reconciled.

        A controller that is held up by CSI drivers is not waited for. It has no routes, and a
        driver may never respond.
        """
        return all(not worker.initial_keys or worker.csi_calls for worker in self._workers)

    def _run_worker(
        self, worker: ControllerWorker, slice_end: float, time: Callable[[], float]
    ) -> bool:
        """Reconcile one controller's keys until `slice_end`, and batch their writes in one commit.

        One key is reconciled even if the time slice is already used up.
        """
        if len(worker.commits) >= COMMITS_MAX or len(worker.csi_calls) >= CSI_CALLS_MAX:
            return False
        decisions: list[tuple[ReconcileKey, Decision]] = []
        writes = reconciled = 0
        while writes < WRITES_MAX and (not reconciled or time() < slice_end):
            now = self._clock()
            key = worker.queue.take(now)
            if key is None:
                break
            reconciled += 1
            decision = self._reconcile(worker, key, now)
            if decision is None:
                continue
            if decision.csi_call is not None:
                self.informer.spawn(
                    worker.csi_calls, self._call_driver(worker, key, decision.csi_call)
                )
                if len(worker.csi_calls) >= CSI_CALLS_MAX:
                    break
            elif self._registry.has_webhooks and any(
                map(self._registry.needs_webhook, decision.intents)
            ):
                self._start_webhook_commit(worker, key, decision)
            elif decision.atomic:
                self._start_commit(worker, [(key, decision)])
                if len(worker.commits) + bool(decisions) >= COMMITS_MAX:
                    break
            elif decision.actions:
                decisions.append((key, decision))
                writes += len(decision.actions)
            else:
                self._finish_without_writes(worker, key, decision, now)
        if decisions:
            self._start_commit(worker, decisions)
        return reconciled > 0

    def _finish_without_writes(
        self, worker: ControllerWorker, key: ReconcileKey, decision: Decision, started_at: float
    ) -> None:
        """Finish a key. One that keeps requeuing itself at once is slowed down, and reported."""
        name, now, pause_s = worker.controller.name, self._clock(), 0.0
        if worker.spins.get(key, 0) >= SPINS_MAX and _has_more_work(decision, started_at):
            self.failures.record(name, key, "it reconciles again and again without a change", now)
            pause_s = SPIN_PAUSE_S
        else:
            self.failures.clear(name, key)
        worker.queue.finish(key, ReconcileResult.DONE, now, decision.requeue_at, pause_s=pause_s)

    def _start_commit(
        self, worker: ControllerWorker, decisions: Sequence[tuple[ReconcileKey, Decision]]
    ) -> None:
        self.informer.spawn(worker.commits, self._commit(worker, decisions))

    def _start_webhook_commit(
        self, worker: ControllerWorker, key: ReconcileKey, decision: Decision
    ) -> None:
        """Start a separate commit for a decision that must wait for admission webhooks."""
        if len(worker.webhook_waits) >= WEBHOOK_WAITS_MAX:
            worker.queue.finish(key, ReconcileResult.FAILED, self._clock())
            return
        self.informer.spawn(worker.webhook_waits, self._commit(worker, [(key, decision)]))

    def _reconcile(
        self, worker: ControllerWorker, key: ReconcileKey, now: float
    ) -> Decision | None:
        """Return the key's decision, or None if the key has failed or goes on in a thread."""
        worker.counters.reconciles += 1
        decision = None
        try:
            if not worker.handles_templates and template_namespaces.target_namespace(
                self._cache, key.namespace
            ):
                return NOTHING
            decision = worker.controller.reconcile(self._cache, key, now)
            if decision.routing is not None and self._routing is not None:
                self._routing.put((worker.controller.name, key), decision.routing)
        except Exception as error:
            worker.counters.exceptions += 1
            self.failures.record(worker.controller.name, key, type(error).__name__, now)
            log.exception("reconcile failed", controller=worker.controller.name, key=tuple(key))
            worker.queue.finish(key, ReconcileResult.FAILED, now)
            return None
        finally:
            spins = worker.spins.pop(key, 0) if worker.spins else 0
            if _has_more_work(decision, now):
                worker.spins[key] = spins + 1
            elif worker.initial_keys:
                worker.initial_keys.discard(key)
        for event in decision.events:
            self._recorder.record(event)
        if decision.subscription is not None and self.follow is not None:
            self.follow((worker.controller.name, key), decision.subscription)
        for call in decision.calls:
            self.informer.spawn(worker.calls, self._call_in_background(worker, key, call))
        if decision.deferred is not None:
            self.informer.spawn(worker.deferred, self._compute(worker, key, decision.deferred))
            return None
        return decision

    async def _compute(
        self, worker: ControllerWorker, key: ReconcileKey, deferred: Callable[[], Decision]
    ) -> None:
        """Finish a reconcile in a thread, commit the resulting decision and finish the key."""
        name, started_at = worker.controller.name, self._clock()
        try:
            async with self._threads:
                decision = await asyncio.to_thread(deferred)
        except Exception as error:
            worker.counters.exceptions += 1
            self.failures.record(name, key, type(error).__name__, self._clock())
            log.exception("reconcile failed", controller=name, key=tuple(key))
            worker.queue.finish(key, ReconcileResult.FAILED, self._clock())
            return
        for event in decision.events:
            self._recorder.record(event)
        if decision.actions:
            await self._commit(worker, [(key, decision)])
        else:
            self._finish_without_writes(worker, key, decision, started_at)

    async def _call_in_background(
        self, worker: ControllerWorker, key: ReconcileKey, call: background.BackgroundCall
    ) -> None:
        try:
            await background.perform(call, self._registry, self._images)
        except Exception:
            worker.counters.exceptions += 1
            log.exception("call failed", controller=worker.controller.name, key=tuple(key))
        worker.queue.add_at_once(key, self._clock())

    async def _call_driver(
        self, worker: ControllerWorker, key: ReconcileKey, csi_call: CsiCall
    ) -> None:
        """Call a CSI driver, commit the resulting decision and finish the key."""
        assert self._drivers is not None
        result, requeue_at = ReconcileResult.DONE, None
        try:
            try:
                response = await self._drivers.call(
                    csi_call.node, csi_call.driver, csi_call.method, csi_call.request
                )
                decision = csi_call.on_response(self._cache, response, self._clock())
            except CsiDriverError as error:
                result = ReconcileResult.FAILED
                decision = csi_call.on_error(self._cache, error, self._clock())
            for event in decision.events:
                self._recorder.record(event)
            responses = await self._registry.commit(
                decision.intents, worker.identity, term=self._term, atomic=decision.atomic
            )
            requeue_at = decision.requeue_at
            write_result = self._process_results(worker, key, decision.actions, responses)
            result = write_result if result is ReconcileResult.DONE else result
        except Exception:
            result = ReconcileResult.FAILED
            worker.counters.exceptions += 1
            log.exception("CSI call failed", controller=worker.controller.name, key=tuple(key))
        worker.queue.finish(key, result, self._clock(), requeue_at)

    async def _commit(
        self, worker: ControllerWorker, decisions: Sequence[tuple[ReconcileKey, Decision]]
    ) -> None:
        """Commit the decisions of several keys together, and finish each key."""
        intents = [intent for _, decision in decisions for intent in decision.intents]
        responses: Sequence[WriteResult | ApiError] | None = None
        try:
            first = decisions[0][1]  # An atomic or deferred decision has a commit of its own.
            responses = await self._registry.commit(
                intents, first.caller or worker.identity, term=self._term, atomic=first.atomic
            )
        except Exception:
            worker.counters.exceptions += 1
            log.exception("commit failed", controller=worker.controller.name, writes=len(intents))
        now, is_congested = self._clock(), self._is_congested()
        start = 0
        for key, decision in decisions:
            result = ReconcileResult.FAILED
            if responses is not None:
                end = start + len(decision.actions)
                result = self._process_results(worker, key, decision.actions, responses[start:end])
                start = end
            pause_s = _congestion_pause_s(decision) if is_congested else 0.0
            worker.queue.finish(key, result, now, decision.requeue_at, pause_s=pause_s)

    def _process_results(
        self,
        worker: ControllerWorker,
        key: ReconcileKey,
        actions: Sequence[WriteAction],
        responses: Sequence[WriteResult | ApiError],
    ) -> ReconcileResult:
        """Count and report the results of one key's writes, and return the worst of them."""
        result = ReconcileResult.DONE
        for action, response in zip(actions, responses, strict=True):
            if not isinstance(response, ApiError):
                worker.counters.writes += 1
                name = response.entry.key.name if response.entry else action.intent.name
                self._record_event(action.success_event, "{name}", name)
                continue
            worker.counters.rejected += 1
            if response.reason in CONFLICTS:
                result = ReconcileResult.CONFLICT if result is ReconcileResult.DONE else result
                continue
            if result is not ReconcileResult.FAILED:  # report only the first failure
                self.failures.record(
                    worker.controller.name, key, response.message, self._clock(), action
                )
                self._record_event(action.failure_event, "{error}", response.message)
                if action.on_failure is not None:
                    action.on_failure(response.message)
                log.warning(
                    "write rejected",
                    controller=worker.controller.name,
                    key=tuple(key),
                    resource=action.intent.resource,
                    reason=response.reason,
                    error=response.message,
                )
            result = ReconcileResult.FAILED
        if result is ReconcileResult.DONE:
            self.failures.clear(worker.controller.name, key)
        return result

    def _record_event(self, event: RecordedEvent | None, placeholder: str, value: str) -> None:
        if event is not None:
            info = event.info._replace(message=event.info.message.replace(placeholder, value))
            self._recorder.record(event._replace(info=info))

    def _timeout_s(self) -> float | None:
        """Return the time until the next key is due, or None if no key has a deadline."""
        deadlines = [d for worker in self._workers if (d := worker.queue.deadline()) is not None]
        return min(deadlines) - self._clock() if deadlines else None


def _congestion_pause_s(decision: Decision) -> float:
    """Return how long a key must rest after this decision while the nodes' writes are congested."""
    created = sum(
        intent.verb is IntentVerb.CREATE and intent.resource == "pods"
        for intent in decision.intents
    )
    return created / CONGESTED_PODS_PER_S if created >= PACED_PODS_MIN else 0.0


def _has_more_work(decision: Decision | None, now: float) -> bool:
    """Return whether a reconcile stopped early with nothing to write, and continues at once.

    One with writes does not count, because they may be rejected forever.
    """
    if decision is None or decision.requeue_at is None:
        return False
    return decision.requeue_at <= now and not decision.actions
