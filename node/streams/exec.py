"""Serve exec and attach: copy data between the control plane's stream and a container's process.

Neither direction reads ahead. A slow client slows the process, and a process that does not read its
input blocks the client.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.runtime.interface import (
    ContainerProcess,
    ContainerRuntimeError,
    ExecCommand,
    OutputStream,
    RuntimeErrorCode,
)
from holdfast.system.process.concurrency import cancel_and_wait, uninterrupted

_CHANNELS = {OutputStream.STDOUT: wire.STDOUT, OutputStream.STDERR: wire.STDERR}


def command(request: wire.ExecRequest) -> ExecCommand:
    """Convert an exec request into the runtime's form, apart from its user."""
    size, overrides = request.size, request.overrides
    return ExecCommand(
        tuple(request.command),
        request.stdin,
        request.tty,
        size.columns,
        size.rows,
        env=tuple(overrides.env),
        working_dir=overrides.working_dir,
        detached=overrides.detach,
    )


async def reap(process: ContainerProcess) -> None:
    """Wait for the exit of a detached command, and release it."""
    try:
        with contextlib.suppress(ContainerRuntimeError):  # Its container has ended.
            await process.exit_code()
    finally:
        await uninterrupted(process.close())


async def serve(process: ContainerProcess, stream: Any) -> None:
    """Connect a stream to a process until the process exits, and then close the process.

    `stream` reads and writes the client's frames. If the client disconnects, this is cancelled and
    the process gets a hangup. Raises ContainerRuntimeError.
    """
    input_task = asyncio.create_task(_forward_input(stream, process))
    try:
        # The empty frame signals that the process has started and takes input.
        await stream.write(wire.Frame())
        async for output, data in process.output():
            await stream.write(wire.Frame(channel=_CHANNELS[output], data=data))
        await stream.write(wire.Frame(exit_code=await process.exit_code()))
    finally:
        # The client leaves as soon as it has the exit code, which cancels this task.
        await uninterrupted(_release(process, input_task))


async def _release(process: ContainerProcess, input_task: asyncio.Task[None]) -> None:
    await cancel_and_wait(input_task)
    await process.close()


async def _forward_input(stream: Any, process: ContainerProcess) -> None:
    """Forward the client's input and terminal sizes to the process."""
    while True:
        frame = await stream.read()
        if frame.HasField("resize"):
            with contextlib.suppress(ContainerRuntimeError):  # The process has just exited.
                await process.resize(frame.resize.columns, frame.resize.rows)
        if frame.channel == wire.STDIN:
            await process.write(frame.data)
            if frame.end:
                await process.end_input()


def to_api_error(failure: ContainerRuntimeError) -> ApiError:
    """Convert a runtime error into an error for the client."""
    is_missing = failure.code is RuntimeErrorCode.NOT_SUPPORTED
    return ApiError(Reason.NOT_BUILT if is_missing else Reason.INTERNAL, failure.message)
