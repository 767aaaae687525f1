"""Run commands in containers and send them signals, through containerd's task service.

CRI's Exec is only the fallback for other runtimes, because it falls short for shells: a terminal
starts without a size, and a shell outlives its client. The task service, on which CRI's Exec is
built, is the same in containerd 1.6, 1.7 and 2.

Commands are connected through named pipes. containerd's shim keeps the stdin pipe open for writing
until the agent calls CloseIO. After that the agent is the only writer, so the command gets EOF (or
a terminal hangup) when the agent closes the pipe or dies. The agent must therefore call CloseIO
right after it starts the command, but only once it has opened its own end of the pipe.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import os
import re
import shutil
import signal
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any, Protocol, TypeVar

from google.protobuf.any_pb2 import Any as AnyMessage

from holdfast.api.containerd.v1 import containers_pb2, containers_pb2_grpc, processes_pb2_grpc
from holdfast.api.containerd.v1 import processes_pb2 as wire
from holdfast.api.transport.channel import GrpcChannel
from holdfast.runtime.interface import (
    ContainerRuntimeError,
    ExecCommand,
    OutputStream,
    RuntimeErrorCode,
)
from holdfast.system.process import concurrency, file_descriptors
from holdfast.system.process.concurrency import uninterrupted

_Reply = TypeVar("_Reply")


class ContainerdCall(Protocol):
    """Awaits a containerd call, and converts a gRPC error into ContainerRuntimeError."""

    async def __call__(self, call: Awaitable[_Reply], /) -> _Reply: ...


CALL_TIMEOUT_S = 30.0
HANGUP_S = 5.0
"""How long to wait for a command to exit after SIGHUP. One that ignores it keeps running."""
INPUT_OPEN_S = 5.0
"""How long to wait for the shim to open its end of the stdin pipe."""
READ_BYTES = 64 << 10
NAMESPACE = (("containerd-namespace", "k8s.io"),)
"""The gRPC metadata that selects the containerd namespace that CRI uses."""
_SPEC_TYPE = "types.containerd.io/opencontainers/runtime-spec/1/Process"


def build_process_spec(container: bytes, command: ExecCommand) -> bytes:
    """Return the OCI process spec for a command, as JSON.

    `container` is the container's OCI runtime spec as JSON. The command inherits its user,
    privileges and environment, unless it has its own.
    """
    process: dict[str, Any] = json.loads(container)["process"]
    process |= {"args": list(command.arguments), "terminal": command.tty}
    process.pop("consoleSize", None)
    if (user := command.user) is not None:
        groups = [*dict.fromkeys((user.gid, *user.groups))]
        process["user"] = {"uid": user.uid, "gid": user.gid, "additionalGids": groups}
    if command.env:
        entries = *process.get("env", ()), *command.env
        process["env"] = [*{entry.partition("=")[0]: entry for entry in entries}.values()]
    if command.working_dir:
        process["cwd"] = command.working_dir
    if command.tty:
        environment = process.setdefault("env", [])
        if not any(entry.startswith("TERM=") for entry in environment):
            environment.append("TERM=xterm")
        if command.columns and command.rows:
            process["consoleSize"] = {"width": command.columns, "height": command.rows}
    return json.dumps(process).encode()


class TaskService:
    """A client for containerd's task service."""

    def __init__(self, channel: GrpcChannel, directory: Path, call: ContainerdCall) -> None:
        """`directory` holds the pipes. containerd's shims must see it at the same path."""
        self._containers = containers_pb2_grpc.ContainersStub(channel)
        self._tasks = processes_pb2_grpc.TasksStub(channel)
        self._directory = directory
        self._call = call
        self._signalled: set[str] = set()

    async def end(self, pid: int, container_id: str, stop_signal: str, grace_s: int) -> bool:
        """Send a stop signal to a container's main process, and wait up to `grace_s` for its exit.

        If several calls overlap, only the first sends the signal and the others just wait. Return
        False, without sending it, if `pid` belongs to a process outside the container.
        """
        signalled = container_id in self._signalled
        with contextlib.ExitStack() as stack, contextlib.suppress(ProcessLookupError):
            pidfd = os.pidfd_open(pid)
            stack.callback(os.close, pidfd)
            if not signalled:
                if not _is_in_container(pid, container_id):  # The PID has been reused.
                    return False
                signal.pidfd_send_signal(pidfd, signal_number(stop_signal))
                self._signalled.add(container_id)
                stack.callback(self._signalled.discard, container_id)
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout(grace_s):
                    await file_descriptors.wait_readable(pidfd)
        return True

    async def send_signal(self, container_id: str, name: str) -> None:
        """Send a signal, such as "SIGHUP", to a container's main process."""
        kill = wire.KillRequest(container_id=container_id, signal=signal_number(name))
        await self._request(self._tasks.Kill, kill)

    async def discard(self, container_id: str) -> None:
        """Kill all of a container's processes and delete its task."""
        kill = wire.KillRequest(container_id=container_id, signal=signal.SIGKILL, all=True)
        wait_request = wire.WaitRequest(container_id=container_id)
        deletion = wire.DeleteTaskRequest(container_id=container_id)
        with contextlib.suppress(ContainerRuntimeError):  # It may have exited meanwhile.
            await self._request(self._tasks.Kill, kill)
        await self._request(self._tasks.Wait, wait_request)
        await self._request(self._tasks.Delete, deletion)

    async def _request(self, method: Any, request: Any) -> None:
        await self._call(method(request, metadata=NAMESPACE, timeout=CALL_TIMEOUT_S))

    async def has_container(self, container_id: str) -> bool:
        """Return whether containerd has this container, even if CRI does not list it."""
        try:
            await self._oci_spec(container_id)
        except ContainerRuntimeError as error:
            if error.code is not RuntimeErrorCode.NOT_FOUND:
                raise
            return False
        return True

    async def _oci_spec(self, container_id: str) -> bytes:
        """Return a container's OCI runtime spec."""
        request = containers_pb2.GetContainerRequest(id=container_id)
        call = self._containers.Get(request, metadata=NAMESPACE, timeout=CALL_TIMEOUT_S)
        return bytes((await self._call(call)).container.spec.value)

    async def edit_spec(self, container_id: str, edit: Callable[[bytes], bytes]) -> None:
        """Change the OCI runtime spec, as JSON, of a container that has not started."""
        get = containers_pb2.GetContainerRequest(id=container_id)
        call = self._containers.Get(get, metadata=NAMESPACE, timeout=CALL_TIMEOUT_S)
        container = (await self._call(call)).container
        container.spec.value = edit(container.spec.value)
        update = containers_pb2.UpdateContainerRequest(container=container)
        update.update_mask.paths.append("spec")
        await self._request(self._containers.Update, update)

    async def start(self, container_id: str, command: ExecCommand) -> TaskProcess:
        """Start a command. Raises ContainerRuntimeError, also if the executable does not exist."""
        container_spec = await self._oci_spec(container_id)
        spec = AnyMessage(type_url=_SPEC_TYPE, value=build_process_spec(container_spec, command))
        process = TaskProcess(self._tasks, self._call, container_id, self._directory)
        try:
            # If the start of a terminal is cancelled, the pod's other commands hang.
            await uninterrupted(process.start(spec, command))
        except BaseException:
            await uninterrupted(process.close())
            raise
        return process


class TaskProcess:
    """A `ContainerProcess` that runs as an exec process of a containerd task."""

    def __init__(
        self, tasks: Any, call: ContainerdCall, container_id: str, directory: Path
    ) -> None:
        self._tasks = tasks
        self._call = call
        exec_id = uuid.uuid4().hex
        self._ids = {"container_id": container_id, "exec_id": exec_id}
        self._pipes = directory / exec_id
        self._outputs: dict[int, OutputStream] = {}
        self._input: int | None = None
        self._pid = 0  # What `close` hangs up. It is 0 before the start and after the exit.

    async def start(self, spec: AnyMessage, command: ExecCommand) -> None:
        """Create the pipes, start the command and become the only writer of its stdin.

        Call this once.
        """
        self._pipes.mkdir(mode=0o700, parents=True)
        request = wire.ExecProcessRequest(**self._ids, terminal=command.tty, spec=spec)
        if not command.detached:
            request.stdout = self._pipe(OutputStream.STDOUT)
        if not (command.tty or command.detached):
            request.stderr = self._pipe(OutputStream.STDERR)
        # A terminal hangs up when its input closes, so it always needs one.
        if command.stdin or command.tty:
            request.stdin = str(self._pipes / "stdin")
            os.mkfifo(request.stdin, 0o600)
        await self._request(self._tasks.Exec, request)
        try:
            reply = await self._request(self._tasks.Start, wire.StartRequest(**self._ids))
        except ContainerRuntimeError as error:
            raise ContainerRuntimeError(error.code, _reason(error.message)) from None
        self._pid = 0 if command.detached else reply.pid
        if request.stdin:
            self._input = await _open_stdin(request.stdin)
            await self._request(self._tasks.CloseIO, wire.CloseIORequest(**self._ids, stdin=True))

    def _pipe(self, output: OutputStream) -> str:
        """Create an output pipe and open it for reading, without which the start would block."""
        path = str(self._pipes / output)
        os.mkfifo(path, 0o600)
        self._outputs[os.open(path, os.O_RDONLY | os.O_NONBLOCK)] = output
        return path

    async def _request(self, method: Any, request: Any) -> Any:
        return await self._call(method(request, metadata=NAMESPACE, timeout=CALL_TIMEOUT_S))

    async def output(self) -> AsyncIterator[tuple[OutputStream, bytes]]:
        """Yield output until the process and its children have closed their streams."""
        while self._outputs:
            await file_descriptors.wait_readable(*self._outputs)
            for descriptor, output in list(self._outputs.items()):
                try:
                    data = os.read(descriptor, READ_BYTES)
                except BlockingIOError:
                    continue
                if data:
                    yield output, data
                else:
                    del self._outputs[descriptor]
                    os.close(descriptor)

    async def write(self, data: bytes) -> None:
        """Write to stdin, waiting while it is full. Data is dropped if stdin has been closed."""
        rest = memoryview(data)
        while rest and self._input is not None:
            try:
                rest = rest[os.write(self._input, rest) :]
            except BlockingIOError:
                await file_descriptors.wait_writable(self._input)
            except BrokenPipeError:
                await self.end_input()

    async def end_input(self) -> None:
        """Close stdin, which hangs up a terminal."""
        if self._input is not None:
            os.close(self._input)
            self._input = None

    async def resize(self, columns: int, rows: int) -> None:
        """Resize the terminal."""
        request = wire.ResizePtyRequest(**self._ids, width=columns, height=rows)
        await self._request(self._tasks.ResizePty, request)

    async def exit_code(self) -> int:
        """Wait for the exit code.

        The command and this wait both survive a restart of containerd.
        """
        while True:
            call = self._tasks.Wait(
                wire.WaitRequest(**self._ids), metadata=NAMESPACE, wait_for_ready=True
            )
            try:
                code: int = (await self._call(call)).exit_status
            except ContainerRuntimeError as error:
                if error.code is not RuntimeErrorCode.UNAVAILABLE:
                    raise
            else:
                self._pid = 0
                return code

    async def close(self) -> None:
        """Release the process. If it is still running, it gets SIGHUP.

        Do not cancel this. A process that stays in the shim's table can be given the exit of a
        later one with the same PID, which then seems to run forever.
        """
        await self.end_input()
        for descriptor in self._outputs:
            os.close(descriptor)
        self._outputs.clear()
        try:
            if self._pid:
                _hang_up(self._pid, self._ids["container_id"])
                with contextlib.suppress(TimeoutError):
                    async with concurrency.timeout(HANGUP_S):
                        await self.exit_code()
            await self._request(self._tasks.DeleteProcess, wire.DeleteProcessRequest(**self._ids))
        except ContainerRuntimeError:
            return  # It never started or ignores SIGHUP. containerd deletes it with the container.
        finally:
            shutil.rmtree(self._pipes, ignore_errors=True)


def signal_process(pid: int, container_id: str, name: str) -> None:
    """Send a signal to a container's process without the runtime. Raises ContainerRuntimeError."""
    try:
        with contextlib.ExitStack() as stack:
            pidfd = os.pidfd_open(pid)
            stack.callback(os.close, pidfd)
            if _is_in_container(pid, container_id):  # Otherwise the PID has been reused.
                signal.pidfd_send_signal(pidfd, signal_number(name))
                return
        reason = "the process is not in the container"
    except OSError as error:
        reason = str(error.strerror)
    raise ContainerRuntimeError(RuntimeErrorCode.FAILED, f"cannot send {name}: {reason}")


def _reason(message: str) -> str:
    """Strip the wrapping prefixes from containerd's error for a command that did not start."""
    return message.rpartition("unable to start container process: ")[2].removesuffix(": unknown")


async def _open_stdin(path: str) -> int:
    """Open the stdin pipe for writing, waiting for the shim to open its end in the background."""
    try:
        async with concurrency.timeout(INPUT_OPEN_S):
            while True:
                try:
                    return os.open(path, os.O_WRONLY | os.O_NONBLOCK)
                except OSError as error:
                    if error.errno != errno.ENXIO:
                        raise
                await asyncio.sleep(0.001)
    except TimeoutError:
        raise ContainerRuntimeError(
            RuntimeErrorCode.TIMEOUT, "containerd does not read the command's input"
        ) from None


def _hang_up(pid: int, container_id: str) -> None:
    """Send SIGHUP to the command's process group. containerd's Kill would reach only the leader."""
    with contextlib.suppress(OSError):
        if _is_in_container(pid, container_id) and not _would_crash_init(pid, container_id):
            os.killpg(pid, signal.SIGHUP)


def _would_crash_init(pid: int, container_id: str) -> bool:
    """Return whether killing a command would make the container's PID 1 restart its work.

    PID 1 inherits the command's children. PostgreSQL takes any child that a signal has killed for
    a crashed backend, so it closes all connections and starts crash recovery. Killing the children
    first is no way out, because a script would go on with its next command.
    """
    if not _children(pid) or not (shim := _status(pid).get("PPid")):
        return False
    siblings = (other for other in _children(int(shim[0])) if _is_in_container(other, container_id))
    return any(
        status.get("Name") in (["postgres"], ["postmaster"]) and status["NSpid"][-1] == "1"
        for status in map(_status, siblings)
    )


def _children(pid: int) -> list[int]:
    children: list[int] = []
    for file in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # The thread has ended.
            children += map(int, file.read_text().split())
    return children


def _status(pid: int) -> dict[str, list[str]]:
    """Return the words of each field in /proc/PID/status, or nothing if the process is gone."""
    try:
        lines = Path(f"/proc/{pid}/status").read_bytes().decode(errors="replace").split("\n")
    except OSError:
        return {}
    return {name: value.split() for name, _, value in (line.partition(":") for line in lines)}


def _is_in_container(pid: int, container_id: str) -> bool:
    """Return whether a process is in the container's cgroup."""
    try:
        return container_id in Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False


def signal_number(name: str) -> int:
    """Return the number of a signal such as "SIGINT", "SIGRTMIN+3" or "SIGRTMAX-1"."""
    parts = re.fullmatch(r"(\w+)([+-]\d+)?", name)
    assert parts is not None, name
    return signal.Signals[parts[1]] + int(parts[2] or 0)
