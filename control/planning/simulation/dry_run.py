"""Runs one simulation for `holdfast plan`: applies writes to a copy of the cluster's state.

Before and after the writes, the controllers and the scheduler run until the copy settles (nothing
changes any more), and the two states are compared. Work that is already in progress in the cluster
thus finishes first, and the result contains only the effects of the change. The writes go through
the ordinary API verbs, with the caller's identity.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from enum import Enum
from itertools import filterfalse
from typing import TYPE_CHECKING, Any

import structlog
from google.protobuf.message import DecodeError

from holdfast.api import kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.feature_table import import_part
from holdfast.api.grpc_status import status_bytes
from holdfast.api.objects import references
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.cache import Cache
from holdfast.control.controllers import create_plan_controllers
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.event_budget import EventBudget
from holdfast.control.planning.advice import SmallestChangeAdvisor
from holdfast.control.planning.diagnosis.context import DiagnosisContext, Permits, permit_all
from holdfast.control.planning.simulation import mistakes, outcome, unreachable_pods
from holdfast.control.planning.simulation.agents import SimulatedAgents
from holdfast.control.planning.simulation.engine import OBJECTS_MAX, SimulationEngine, entries_of
from holdfast.control.planning.simulation.hooks import PlanCluster, SimulatedChange, plan_hooks
from holdfast.control.planning.simulation.outcome import PodSnapshot, WorkloadKey
from holdfast.control.planning.simulation.provisioners import SimulatedProvisioner
from holdfast.control.planning.simulation.virtual_time import VirtualTimeLoop, run_until_idle
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import Registry
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.control.verbs.patch import PatchHandler
from holdfast.control.verbs.read import ReadHandler
from holdfast.control.verbs.write import WriteHandler
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.planner import SimulationDependencies
    from holdfast.control.registry.ids import IdGenerator

CHUNK = 200
"""The most objects that are processed before yielding to the event loop."""
QUIET_S = 900.0
"""The simulated time without changes after which the state counts as settled.

It is longer than any controller waits before it reports something as late.
"""
ESTABLISHED_S = 1.0
"""The simulated time to wait for a new CRD to become usable."""
HORIZON_S = 7 * 86400.0
"""The limit on simulated time. A longer rollout is not run to its end."""
WORK_S = 60.0
"""The limit on real time for each of the two settling phases."""

# The planner imports this module in a thread, where loading the features does not block its loop.
import_part("control", "plan")


class RejectionRecorder(EventRecorder):
    """Remembers the last FailedCreate message of each workload, and writes no Events.

    StatefulSets, DaemonSets and Jobs report a rejected pod only in an Event, not in their status.
    """

    def __init__(
        self,
        event_budget: EventBudget,
        registry: Registry,
        clock: Callable[[], float],
        ids: IdGenerator,
    ) -> None:
        super().__init__(event_budget, registry, clock, ids)
        self.failed_creates: dict[str, str] = {}
        """The newest FailedCreate message, by the uid of the workload."""

    def record(self, note: RecordedEvent) -> None:
        """Keep the message of the Event `note` if it is a FailedCreate, and drop it otherwise."""
        if note.info.reason == "FailedCreate":
            self.failed_creates[note.about.uid] = note.info.message


class PlanSimulation:
    """A copy of the cluster's state with its own registry, controllers and scheduler."""

    def __init__(
        self,
        source: Cache,
        dependencies: SimulationDependencies,
        targets: Iterable[WorkloadKey] = (),
    ) -> None:
        """`targets` are the objects to be written, which are copied whatever their resource."""
        real_loop = asyncio.get_running_loop()
        real_start, unix_start = real_loop.time(), dependencies.clock()
        self._loop = loop = VirtualTimeLoop(real_loop.time)
        self._engine = SimulationEngine(source.revision)
        engine: Any = self._engine  # it implements the part of Engine that is used here
        self._entries = entries_of(source, targets)
        self._cache = cache = Cache(engine)

        def clock() -> float:
            return unix_start + loop.time() - real_start

        self._registry = Registry(engine, cache, clock, dependencies.ids, dependencies.ranges)
        event_budget = EventBudget(lambda: cache.changes, clock)
        self._clock = clock
        self._reader = ReadHandler(engine, cache, self._registry.conversions)
        self._writer = WriteHandler(self._registry, cache, self._reader, event_budget)
        self._recorder = recorder = RejectionRecorder(
            event_budget, self._registry, clock, dependencies.ids
        )
        self._warnings: dict[str, None] = {}
        controllers = [
            *create_plan_controllers(),
            *(create() for create in plan_hooks().controllers),
        ]
        self._runner = ControllerRunner(
            cache, self._registry, [*controllers, SimulatedProvisioner()], clock, recorder
        )
        self._scheduler = SchedulerLoop(
            cache,
            self._registry,
            recorder,
            clock,
            dependencies.rng(),
            SmallestChangeAdvisor(dependencies.rng()),
        )
        self._agents = SimulatedAgents(cache, self._registry, clock)
        self._rng = dependencies.rng()
        self._tasks: list[asyncio.Task[Any]] = []
        self._changes = 0
        self._quiet_since = self._horizon = loop.time()

    async def run(
        self,
        request: wire.PlanRequest,
        who: Identity,
        readable: Callable[[str], bool],
        permits: Permits = permit_all,
    ) -> wire.PlanReply:
        """Return the effects of the request's writes, which are made with the identity `who`.

        `readable` and `permits` limit the reply to what the caller may read. Raises ApiError if the
        cluster is too big.
        """
        if len(self._entries) > OBJECTS_MAX:
            text = f"this cluster has more than {OBJECTS_MAX} objects: too many to simulate"
            raise ApiError(Reason.TOO_LARGE, text)
        quotas = self._registry.quotas
        self._start(self._agents.run(), self._runner.run(), self._scheduler.run(), quotas.run())
        # Let the components subscribe before objects are loaded.
        await run_until_idle(self._loop, lambda: True)
        for chunk in _chunks(self._entries):
            self._engine.load(chunk)
            self._cache.share(chunk)
            await asyncio.sleep(0)
        self._registry.quotas.recount()
        parts = self._cache, self._registry, self._scheduler.table, self._clock, self._rng
        self._start(*(run(PlanCluster(*parts)) for run in plan_hooks().components))
        unfinished = await self._settle()
        before, spent_budgets = await self._snapshot(), outcome.spent_budgets(self._cache)
        change = SimulatedChange(
            DiagnosisContext(self._cache, self._clock(), permits),
            {target_of(write).resource for write in request.writes},
            self._cache.revision,
            self._registry.ranges.dns_ip,
        )
        async with contextlib.AsyncExitStack() as comparisons:
            for compare in plan_hooks().comparisons:
                await comparisons.enter_async_context(compare(change))
            (write_task,) = self._start(self._write(request.writes, who))
            unfinished = await self._settle() or unfinished
            outcomes: list[wire.WriteOutcome] = write_task.result() if write_task.done() else []
            comparison = outcome.PlanComparison(before, await self._snapshot(), spent_budgets)
            # A rejected write gives no right to learn about the object that it names.
            pairs = zip(request.writes, outcomes, strict=False)
            change.written = [target_of(write) for write, result in pairs if not result.refusal]
            change.context = DiagnosisContext(self._cache, self._clock(), permits)
            await self._report(change, comparison, readable)
        change.reply.outcomes.extend(outcomes)
        change.reply.unfinished = unfinished
        return change.reply

    async def _report(
        self,
        change: SimulatedChange,
        comparison: outcome.PlanComparison,
        readable: Callable[[str], bool],
    ) -> None:
        """Set the reply of a change that has settled."""
        context, written = change.context, change.written
        change.reply = reply = outcome.compare(
            self._cache, comparison, written, readable, self._recorder.failed_creates
        )
        # References are checked below, when all objects of the change exist.
        reply.warnings.extend(filterfalse(references.is_reference_warning, self._warnings))
        reply.warnings.extend(await mistakes.find_mistakes(context, written))
        reply.remarks.extend(unreachable_pods.describe_waits(context, written))
        if context.may("list", "nodes"):
            reply.cost_change = outcome.describe_cost(self._cache, comparison, readable)
        for report in plan_hooks().reports:
            report(change)

    async def close(self) -> None:
        """Stop the simulation and release its memory.

        Its parts refer to each other, and the garbage collector does not search old objects for
        cycles (api/gc_scheduler), so the references are cleared explicitly.
        """
        for task in self._tasks:
            task.cancel()
        await run_until_idle(self._loop, lambda: True)
        # A task keeps its CancelledError until that is read. With Python 3.13, this forms a cycle.
        for task in self._tasks:
            if task.cancelled():
                with contextlib.suppress(asyncio.CancelledError):
                    task.result()
        self._engine.close()
        for part in (*vars(self).values(), self):
            for inner in _subcomponents(part):
                vars(inner).clear()
            if hasattr(part, "__dict__"):
                vars(part).clear()

    def _start(self, *work: Coroutine[Any, Any, Any]) -> list[asyncio.Task[Any]]:
        # The bound variable marks these tasks' log lines as simulated.
        with structlog.contextvars.bound_contextvars(playing="a plan simulation"):
            tasks = [self._loop.create_task(coroutine) for coroutine in work]
        self._tasks += tasks
        return tasks

    async def _settle(self) -> str:
        """Run until nothing changes any more. Return "", or the reason if a limit was hit."""
        self._horizon = self._loop.time() + HORIZON_S
        self._quiet_since = self._loop.time()
        try:
            async with concurrency.timeout(WORK_S):
                await run_until_idle(self._loop, self._is_quiet)
        except TimeoutError:
            return f"it had not settled after {WORK_S:.0f} s of work"
        if self._loop.time() >= self._horizon:
            return f"it would not have settled after {HORIZON_S / 86400:.0f} days"
        return ""

    async def _snapshot(self) -> PodSnapshot:
        snapshot = PodSnapshot()
        for chunk in _chunks(self._cache.list(outcome.PODS)):
            snapshot.take(chunk)
            snapshot.record_workloads(self._cache, chunk)
            await asyncio.sleep(0)
        return snapshot

    def _is_quiet(self) -> bool:
        """Return whether the simulation has settled.

        If not, advance its clock to the next timer.
        """
        loop = self._loop
        if self._cache.changes != self._changes:
            self._changes, self._quiet_since = self._cache.changes, loop.time()
        return not loop.jump(min(self._quiet_since + QUIET_S, self._horizon))

    async def _write(
        self, writes: Sequence[wire.PlannedWrite], identity: Identity
    ) -> list[wire.WriteOutcome]:
        """Apply the writes in order. A rejected write is reported, and the others continue."""
        patch = PatchHandler(self._cache, self._writer).patch
        outcomes = []
        for write in writes:
            work: Awaitable[resources_pb2.ObjectReply]
            if is_unchanged(write):
                get = resources_pb2.GetRequest(**target_of(write)._asdict(), stale=True)
                work = self._reader.get(get, identity)
            elif write.HasField("patch"):
                work = patch(write.patch, identity)
            elif write.HasField("delete"):
                work = self._writer.delete(write.delete, identity)
            else:
                work = self._writer.create(write.create, identity)
            try:
                reply = await work
                # The right to delete an object does not include the right to read it.
                stored = b"" if write.HasField("delete") else reply.object
                outcomes.append(wire.WriteOutcome(object=stored))
                self._warnings |= dict.fromkeys(reply.warnings)
            except ApiError as error:
                outcomes.append(wire.WriteOutcome(refusal=status_bytes(error.with_traceback(None))))
            if CRD_RESOURCE in (write.create.resource, write.patch.resource):
                await asyncio.sleep(ESTABLISHED_S)  # later writes may create its custom resources
        return outcomes


def _subcomponents(part: object) -> list[object]:
    """Return those attributes of a component whose classes come from the component's package."""
    package = type(part).__module__.rpartition(".")[0]
    return [
        attribute
        for attribute in getattr(part, "__dict__", {}).values()
        if hasattr(attribute, "__dict__")
        and type(attribute).__module__.startswith(f"{package}.")
        and not isinstance(attribute, Enum)  # enum members are shared by the whole process
    ]


def _chunks(entries: Sequence[CacheEntry]) -> Iterator[Sequence[CacheEntry]]:
    """Yield chunks that are small enough not to block the event loop."""
    for start in range(0, len(entries), CHUNK):
        yield entries[start : start + CHUNK]


def is_unchanged(write: wire.PlannedWrite) -> bool:
    """Return whether a write stands for an object that already matches its manifest.

    `apply` only reads such an object, so the caller needs no permission to change it.
    """
    return write.patch.patch == b"{}" and not write.patch.subresource


def target_of(write: wire.PlannedWrite) -> WorkloadKey:
    """Return the object that a write targets. Its name is empty if the write is malformed."""
    if write.HasField("patch"):
        return WorkloadKey(write.patch.resource, write.patch.namespace, write.patch.name)
    if write.HasField("delete"):
        return WorkloadKey(write.delete.resource, write.delete.namespace, write.delete.name)
    create = write.create
    with contextlib.suppress(ApiError, DecodeError):
        message: Any = kinds.message_of(create.resource).FromString(create.object)
        namespace = create.namespace or message.metadata.namespace
        return WorkloadKey(create.resource, namespace, message.metadata.name)
    return WorkloadKey(create.resource, create.namespace, "")
