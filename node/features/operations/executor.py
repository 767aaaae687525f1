"""Runs an Operation's command, restart or signal in one pod, and answers requests for the result.

The start is on disk before anything is done, and whatever has a record is never started again. The
work belongs to the agent and not to the request's stream, so it continues while the leader changes.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

import structlog
from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.operations.operations import (
    MESSAGE_BYTES_MAX,
    POD_OUTPUT_BYTES_MAX,
    PodResult,
)
from holdfast.api.rpc.v1.sessions_pb2 import OperationReply, OperationRequest
from holdfast.api.values import names
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine import events
from holdfast.node.machine.containers import ContainerRecord, ContainerStage
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.runtime.interface import (
    ContainerProcess,
    ContainerRuntimeError,
    ExecCommand,
    RuntimeErrorCode,
)
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait, shield, uninterrupted

if TYPE_CHECKING:
    from pathlib import Path

POLL_S = 0.05
STARTS_MAX = 4
"""The most Operations that are recorded but not yet started.

If the agent dies, these become Unknown, whereas those that wait for their turn can still run.
"""
SETTLE_S = 1.0
"""How long a disruption gets to show: in the proxies' rules, or as the container's exit."""
ENDING_SIGNALS = ("SIGTERM", "SIGINT", "SIGQUIT", "SIGKILL")
"""The signals after which the container's exit is awaited for the pod's grace period."""
_POD_ENDED = "the pod is no longer running"
_NO_ANSWER = (RuntimeErrorCode.UNAVAILABLE, RuntimeErrorCode.TIMEOUT)

log = structlog.get_logger()

FOLDER = "operations"
RECORDS_MAX = 4096
"""The most records of one pod."""
INTERRUPTED = "the node agent stopped after the start, and before it knew the result"


class _Work(NamedTuple):
    """An Operation in progress in one pod."""

    task: asyncio.Task[OperationReply]
    hang_up: asyncio.Event


class OperationExecutor:
    """Serves the leader's OperationRequests.

    `machines` returns the pods' state machines by UID, or None until all are known. `deliver` sends
    an event to one. `leave_services` waits until the EndpointSlices no longer route to a pod.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Callable[[], Mapping[str, PodMachine] | None],
        deliver: Callable[[str, events.Event], None],
        leave_services: Callable[[str], Awaitable[bool]],
    ) -> None:
        self._deps = deps
        self._machines = machines
        self._deliver = deliver
        self._leave_services = leave_services
        self._starts = asyncio.Semaphore(STARTS_MAX)
        self._work: dict[tuple[str, str], _Work] = {}  # by Operation UID and pod UID

    async def serve(self, request: OperationRequest) -> OperationReply:
        """Return the result, after carrying the Operation out if that is still to do.

        Raises ApiError or OSError if the leader should ask again.
        """
        key = (request.operation_uid, request.pod_uid)
        if not all(key) or any(map(names.path_segment, key)):
            raise ApiError(Reason.BAD_REQUEST, "the UID of the Operation or the pod is invalid")
        work = self._work.get(key)
        if work is None:
            hang_up = asyncio.Event()
            task = asyncio.create_task(self._run_once(request, hang_up))
            work = self._work[key] = _Work(task, hang_up)
            task.add_done_callback(lambda _: self._work.pop(key))
        if request.hang_up:
            work.hang_up.set()
        return await shield(work.task)

    async def stop(self) -> None:
        """Hang up all commands. Their results become Unknown."""
        tasks = [work.task for work in self._work.values()]
        await cancel_and_wait(*tasks)

    async def _run_once(self, request: OperationRequest, hang_up: asyncio.Event) -> OperationReply:
        uid, directory = (
            request.operation_uid,
            self._deps.node_context.pod_directory(request.pod_uid),
        )
        if (recorded := await asyncio.to_thread(read_record, directory, uid)) is not None:
            return recorded
        machines = self._machines()
        if machines is None:
            raise ApiError(Reason.UNAVAILABLE, "the node agent has not received its pods yet")
        machine = machines.get(request.pod_uid)
        is_live = machine is not None and machine.lifecycle is PodLifecycle.LIVE
        record = machine.find(request.container) if machine is not None and is_live else None
        if request.earlier_container_id not in ("", record.id if record else ""):
            message = "the container has been replaced, and the node has no record of a start"
            return OperationReply(result=PodResult.UNKNOWN, message=message)
        if machine is None or record is None:
            return OperationReply(result=PodResult.SKIPPED, message=_POD_ENDED)
        async with self._starts:
            if machine.lifecycle is not PodLifecycle.LIVE:  # Its directory may be gone.
                return OperationReply(result=PodResult.SKIPPED, message=_POD_ENDED)
            try:
                await asyncio.to_thread(record_start, directory, uid, request.keep_s)
            except OSError as error:
                message = f"not started, because the node cannot record it: {error.strerror}"
                return OperationReply(result=PodResult.FAILED, message=message)
            container_id = record.id
            started = await self._start(request, machine, record, hang_up)
        if isinstance(started, OperationReply):
            reply = started
        else:
            reply = await self._finish(request, machine, record, container_id, started, hang_up)
        try:
            await asyncio.to_thread(record_result, directory, uid, reply, request.keep_s)
        except OSError as error:
            log.warning("cannot record the result of an Operation", why=str(error))
        return reply

    async def _start(
        self,
        request: OperationRequest,
        machine: PodMachine,
        record: ContainerRecord,
        hang_up: asyncio.Event,
    ) -> OperationReply | ContainerProcess | None:
        """Take the first step. Return the result if it ends there, or else a command's process."""
        if not request.may_start or hang_up.is_set():
            return OperationReply(result=PodResult.SKIPPED, message="the Operation ended first")
        if record.stage is not ContainerStage.RUNNING:
            message = f'container "{record.name}" is not running'
            return OperationReply(result=PodResult.SKIPPED, message=message)
        if request.signal or request.disruptive:
            self._deliver(machine.uid, events.ContainerDisrupted(record.name, record.id))
        try:
            if request.restart:
                if request.keep_files:  # Fail now if the next run could not get them.
                    await self._deps.runtime.writable_layer(record.id)
                self._deliver(machine.uid, events.RestartAnnounced(record.name, record.id))
            elif request.signal:
                await self._deps.runtime.signal_container(record.id, request.signal)
            else:
                return await self._deps.runtime.exec(record.id, ExecCommand(tuple(request.command)))
        except ContainerRuntimeError as error:
            result = PodResult.UNKNOWN if error.code in _NO_ANSWER else PodResult.FAILED
            return OperationReply(result=result, message=error.message[:MESSAGE_BYTES_MAX])
        return None

    async def _finish(
        self,
        request: OperationRequest,
        machine: PodMachine,
        record: ContainerRecord,
        container_id: str,
        process: ContainerProcess | None,
        hang_up: asyncio.Event,
    ) -> OperationReply:
        """Wait for the result, and after a disruption for the container's exit."""
        reply, exit_wait_s = OperationReply(result=PodResult.SUCCEEDED), SETTLE_S
        if process is not None:
            reply = await _await_command(process, request, hang_up)
            if not request.disruptive:
                return reply
        elif request.restart:
            try:
                await self._leave_services(machine.uid)
                await asyncio.sleep(SETTLE_S)
            finally:  # The container must not stay unready.
                event = events.RestartRequested(record.name, container_id, request.keep_files)
                self._deliver(machine.uid, event)
            exit_wait_s = request.timeout_s
        elif request.signal in ENDING_SIGNALS:
            exit_wait_s = max(SETTLE_S, min(machine.spec_grace_s(), request.timeout_s))
        if await _has_exited(record, container_id, exit_wait_s):
            reply.ended_container_id = container_id
        elif request.restart:
            message = f"the container was still stopping after {request.timeout_s} s"
            return OperationReply(result=PodResult.FAILED, message=message)
        return reply


async def _has_exited(record: ContainerRecord, container_id: str, timeout_s: float) -> bool:
    """Wait for a run of the container to end, and return whether it did."""
    loop = asyncio.get_running_loop()
    until = loop.time() + timeout_s
    while record.id == container_id and record.stage is ContainerStage.RUNNING:
        if loop.time() >= until:
            return False
        await asyncio.sleep(POLL_S)
    return True


async def _await_command(
    process: ContainerProcess, request: OperationRequest, hang_up: asyncio.Event
) -> OperationReply:
    """Collect the end of a command's output and its exit code, and close the process."""
    reply = OperationReply(result=PodResult.FAILED)
    bytes_max = max(1, min(request.output_bytes_max, POD_OUTPUT_BYTES_MAX))

    async def collect() -> int:
        async for _, data in process.output():
            output = reply.output + data
            reply.omitted_bytes += max(0, len(output) - bytes_max)
            reply.output = output[-bytes_max:]
        return await process.exit_code()

    async def expire_on_hang_up(timeout: asyncio.Timeout) -> None:
        await hang_up.wait()
        if not timeout.expired():
            timeout.reschedule(0)

    try:
        async with concurrency.timeout(request.timeout_s) as timeout:
            watcher = asyncio.create_task(expire_on_hang_up(timeout))
            try:
                reply.exit_code = await collect()
            finally:
                watcher.cancel()
    except TimeoutError:
        cause = "the Operation ended" if hang_up.is_set() else f"{request.timeout_s} s passed"
        reply.message = f"the command was disconnected, because {cause}"
    except ContainerRuntimeError as error:
        reply.result, reply.message = PodResult.UNKNOWN, error.message[:MESSAGE_BYTES_MAX]
    else:
        if reply.exit_code:
            reply.message = f"exit code {reply.exit_code}"
        else:
            reply.result = PodResult.SUCCEEDED
    finally:
        with contextlib.suppress(ContainerRuntimeError):
            await uninterrupted(process.close())
    return reply


def read_record(pod_directory: Path, uid: str) -> OperationReply | None:
    """Return the recorded result, which is Unknown after only a start, or None without a record."""
    try:
        data = (pod_directory / FOLDER / uid).read_bytes()
    except FileNotFoundError:
        return None
    with contextlib.suppress(DecodeError):  # A damaged record still proves that there was a start.
        if (reply := OperationReply.FromString(data)).result:
            return reply
    return OperationReply(result=PodResult.UNKNOWN, message=INTERRUPTED)


def record_start(pod_directory: Path, uid: str, keep_s: int) -> None:
    """Record a start so that it survives a power cut. It fails if there is a record already.

    A record is a file in the pod's directory, named after the Operation's UID. It is empty from the
    start until it holds the result. Its modification time is when it may be removed. The functions
    for records block, and raise OSError.
    """
    folder = pod_directory / FOLDER
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if _remove_expired(folder) >= RECORDS_MAX:
        raise OSError(errno.EDQUOT, f"the pod has had {RECORDS_MAX} recent Operations")
    _write_record(folder / uid, b"", keep_s, exclusive=True)
    atomic_files.sync(pod_directory, pod_directory.parent)


def record_result(pod_directory: Path, uid: str, reply: OperationReply, keep_s: int) -> None:
    """Replace the record of a start with the result."""
    _write_record(pod_directory / FOLDER / uid, reply.SerializeToString(), keep_s, exclusive=False)


def _write_record(path: Path, data: bytes, keep_s: int, *, exclusive: bool) -> None:
    expires_ns = time.time_ns() + keep_s * 10**9
    with atomic_files.replacing(
        path, Durability.NEW, ORDINARY_MODE, modified_ns=expires_ns, exclusive=exclusive
    ) as file:
        file.write(data)


def _remove_expired(folder: Path) -> int:
    """Remove the records that have expired, and return how many are left."""
    now, kept = time.time(), 0
    for path in folder.glob("[!.]*"):
        with contextlib.suppress(FileNotFoundError):
            if path.stat().st_mtime < now:
                path.unlink()
            else:
                kept += 1
    return kept
