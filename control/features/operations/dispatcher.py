"""Runs the Operation controller for one leader term, and executes the pods that it has claimed.

An execution is a task for one pod whose result is Running in the cache, so its claim is committed.
It checks the creator's permissions and the admission of pods/exec, repeats its request until the
agent replies, and hands the reply to the controller. A new leader does the same for the claims of
the old one. Cancelling the task does not affect what the agent has started.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol
from urllib.parse import urlencode
from weakref import WeakValueDictionary

import structlog
from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import PodResult
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.access import authorize
from holdfast.control.audit import recording
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.operations.controller import OperationController, ReceivedReply
from holdfast.control.informer import Informer, wait_until
from holdfast.control.verbs.streams import connect_request
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation, OperationPodStatus
    from holdfast.control.audit.auditor import Auditor
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.sessions.streams import DialBackStream

OPERATION_ANNOTATION = "holdfast.dev/operation"
RESULT_ANNOTATION = "holdfast.dev/operation-result"
"""The annotations of an execution's audit event."""
RETRY_S = 0.5
PATIENCE_S = 60.0
"""How long a node may stay silent after a result was due, before that becomes Unknown."""
KEEP_S = 86400
"""How long agents keep their records after the deadline, when nothing starts any more."""
NODE_EXECUTIONS_MAX = 100
"""The most executions on one node at once, which leaves it streams for logs and exec."""

log = structlog.get_logger()


class StreamOpener(Protocol):
    """Opens streams to nodes, as `StreamBroker` does."""

    async def open(self, node: str, ticket: wire.Ticket) -> DialBackStream: ...


class OperationAgents:
    """The way to the node agents. `auditor` is None if auditing is off."""

    def __init__(self, streams: StreamOpener, auditor: Auditor | None) -> None:
        self._streams = streams
        self._auditor = auditor

    async def call(self, node: str, request: wire.OperationRequest) -> wire.OperationReply:
        """Send the request and wait for the reply. Raises ApiError, whether or not it arrived."""
        stream = await self._streams.open(node, wire.Ticket(operation=request))
        try:
            frame = await stream.read()
        finally:
            stream.finish()
        if frame is not None:
            with contextlib.suppress(DecodeError):
                return wire.OperationReply.FromString(frame.data)
        raise ApiError(Reason.UNAVAILABLE, f'node "{node}" sent no result')

    @contextlib.contextmanager
    def audited(self, operation: Operation, request: wire.ExecRequest) -> Iterator[None]:
        """Audit the current task as the creator's request to exec in the pod."""
        if self._auditor is None:
            yield
            return
        query = [("container", request.container), *(("command", word) for word in request.command)]
        context = self._auditor.open(
            f"/api/v1/namespaces/{request.namespace}/pods/{request.pod}/exec?{urlencode(query)}",
            caller=operations.creator(operation),
            agent="holdfast-operation",
            annotations=((OPERATION_ANNOTATION, operation.metadata.name),),
        )
        recording.record_request("create", request, "exec")
        try:
            yield
        finally:
            context.end()


@dataclass(slots=True)
class _Execution:
    """One claimed pod of an Operation."""

    operation: Operation
    """The latest version of the Operation."""
    target: OperationPodStatus
    may_have_arrived: bool
    """Whether the agent may have received a request, from this leader or an earlier one."""
    interrupt: asyncio.Timeout | None = None
    """The timeout of the call in progress, unless that already tells the agent to hang up."""

    def cancel_call(self) -> None:
        """End the call in progress, so that the next one tells the agent to hang up."""
        if self.interrupt is not None and not self.interrupt.expired():
            self.interrupt.reschedule(0)


class OperationDispatcher:
    """Carries out all Operations. `clock` returns Unix seconds."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        agents: OperationAgents,
        clock: Callable[[], float],
        recorder: EventRecorder,
    ) -> None:
        self._cache = cache
        self._admission = registry.admission
        self._agents = agents
        self._clock = clock
        self._controller = OperationController()
        self._runner = ControllerRunner(cache, registry, [self._controller], clock, recorder)
        self._informer = Informer(cache, [operations.RESOURCE], self._operations_changed)
        self._tasks = asyncio.TaskGroup()
        self._executions: dict[str, TaskDispatcher[str, _Execution]] = {}
        """By Operation UID and pod UID."""
        self._node_slots: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    async def run(self, term: int) -> None:
        """Run until cancelled. Nothing watches pods until the first Operation exists."""
        cache = self._cache
        await wait_until(cache, lambda: cache.count(operations.RESOURCE), operations.RESOURCE)
        async with self._tasks:
            self._tasks.create_task(self._informer.run())
            self._tasks.create_task(self._runner.run(term))

    def _operations_changed(self, _resource: str, updates: Sequence[CacheUpdate]) -> None:
        """Keep one execution for each pod whose result is Running."""
        for update in updates:
            operation: Operation = update.entry.message
            wanted = {
                target.uid: _Execution(operation, target, may_have_arrived=update.old is None)
                for target in operation.status.pods
                if update.new and target.result == PodResult.RUNNING
            }
            executions = self._executions.pop(operation.metadata.uid, None)
            if executions is None:
                executions = TaskDispatcher(self._tasks, self._execute, contains_errors=True)
            executions.sync(wanted)
            for uid, execution in executions.items():
                # Replacing both releases the memory of the previous version.
                execution.operation, execution.target = operation, wanted[uid].target
                if operations.is_cancelled(operation):
                    execution.cancel_call()
            if executions:
                self._executions[operation.metadata.uid] = executions

    async def _execute(self, execution: _Execution) -> None:
        slots = self._node_slots.setdefault(
            execution.target.node, asyncio.Semaphore(NODE_EXECUTIONS_MAX)
        )
        request = _exec_request(execution.operation, execution.target)
        async with slots:
            with self._agents.audited(execution.operation, request):
                try:
                    reply = await self._admit_and_call(execution, request)
                except Exception:
                    log.exception("execution failed", pod=request.pod)
                    reply = wire.OperationReply(result=PodResult.UNKNOWN, message="internal error")
                recording.record_annotation(RESULT_ANNOTATION, reply.result[:16])
        meta = execution.operation.metadata
        self._controller.add_reply(meta.uid, request.uid, ReceivedReply(reply, self._clock()))
        self._runner.enqueue(self._controller, [ReconcileKey(meta.namespace, meta.name)])

    async def _admit_and_call(
        self, execution: _Execution, request: wire.ExecRequest
    ) -> wire.OperationReply:
        creator = operations.creator(execution.operation)
        try:
            authorize(
                creator,
                "create",
                "pods",
                namespace=request.namespace,
                name=request.pod,
                subresource="exec",
                view=self._cache,
            )
            await self._admission.connect(connect_request(self._cache, request, creator))
        except ApiError as error:
            if execution.may_have_arrived:  # An earlier leader may have admitted it.
                reply = await self._call(execution, admitted=False)
                if reply.result != PodResult.SKIPPED:
                    return reply
            recording.record_error(error)
            return wire.OperationReply(result=PodResult.FAILED, message=error.message)
        recording.record_started()
        return await self._call(execution, admitted=True)

    async def _call(self, execution: _Execution, *, admitted: bool) -> wire.OperationReply:
        """Repeat the request until the agent replies, or until the result is overdue."""
        node, deadline = execution.target.node, operations.deadline(execution.operation)
        give_up_at = self._clock() + execution.operation.spec.timeoutSeconds + PATIENCE_S
        problem = f'node "{node}" did not reply'
        while (now := self._clock()) < give_up_at:
            request = _agent_request(execution, now, admitted=admitted)
            if request.hang_up:
                give_up_at = min(give_up_at, now + PATIENCE_S)
            until = give_up_at if request.hang_up else min(give_up_at, deadline)
            execution.may_have_arrived = True
            try:
                with contextlib.suppress(TimeoutError):
                    async with concurrency.timeout(until - now) as timeout:
                        execution.interrupt = None if request.hang_up else timeout
                        try:
                            return await self._agents.call(node, request)
                        finally:
                            execution.interrupt = None
            except ApiError as error:
                if error.reason is Reason.NOT_BUILT:
                    message = f'node "{node}" cannot run Operations, because it is hollow or its '
                    message += f"agent needs an upgrade: {error.message}"
                    return wire.OperationReply(result=PodResult.FAILED, message=message)
                problem, namespace = error.message, execution.operation.metadata.namespace
                if operations.find_pod(self._cache, namespace, execution.target) is None:
                    problem = f"the pod is gone, and {problem}"
                    break
                await asyncio.sleep(RETRY_S)
        return wire.OperationReply(result=PodResult.UNKNOWN, message=problem)


def _exec_request(operation: Operation, target: OperationPodStatus) -> wire.ExecRequest:
    """Return the exec that admission and the audit log see. Other actions get a pseudo-command."""
    spec = operation.spec
    action = ["holdfast.dev/restart"] if spec.restart else ["holdfast.dev/signal", spec.signal]
    return wire.ExecRequest(
        namespace=operation.metadata.namespace,
        pod=target.name,
        uid=target.uid,
        container=target.container,
        command=spec.command or action,
    )


def _agent_request(execution: _Execution, now: float, *, admitted: bool) -> wire.OperationRequest:
    operation, target = execution.operation, execution.target
    spec, left_s = operation.spec, operations.deadline(operation) - now
    hang_up = operations.is_cancelled(operation) or left_s <= 0
    return wire.OperationRequest(
        operation_uid=operation.metadata.uid,
        pod_uid=target.uid,
        container=target.container,
        command=spec.command,
        restart=spec.restart,
        keep_files=spec.keepFiles,
        signal=spec.signal,
        disruptive=spec.disruptive,
        timeout_s=spec.timeoutSeconds,
        output_bytes_max=operations.output_bytes_max(operation),
        keep_s=int(max(0, left_s)) + KEEP_S,
        earlier_container_id=target.containerID if execution.may_have_arrived else "",
        may_start=admitted and not hang_up,
        hang_up=hang_up,
    )
