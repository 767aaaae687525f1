"""Runs the relay process of one task, and passes bytes between it and the node."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterable, Awaitable, Callable
from pathlib import Path
from typing import NoReturn

from holdfast.api.features.backups.restic import failures, framing, layout, process
from holdfast.api.features.backups.restic.failures import ResticCause, ResticError
from holdfast.api.rpc.v1.repository_relay_pb2 import RelayOrder, RelayOutput

OnOutput = Callable[[RelayOutput], Awaitable[None]]


async def run_relay(
    order: RelayOrder, work_dir: Path, requests: AsyncIterable[bytes], on_output: OnOutput
) -> NoReturn:
    """Serve the bytes of a node's requests until cancelled. Raises ResticError."""
    access, python = layout.task_access(order.task), Path(sys.executable)
    async with contextlib.AsyncExitStack() as cleanup:
        try:
            run_dir = cleanup.enter_context(process.private_directory(work_dir))
            process.write_credentials(access, run_dir)
            child = await asyncio.create_subprocess_exec(
                *(
                    python.parent.resolve() / python.name,
                    "-m",
                    "holdfast.control.features.backups.relay",
                ),
                cwd=run_dir,
                env=process.inherited_environment("PYTHONPATH", "LD_LIBRARY_PATH"),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                start_new_session=True,
            )
        except OSError as error:
            message = f"cannot start a relay process in {work_dir}: {error.strerror or error}"
            raise ResticError(ResticCause.OTHER, message) from None
        assert child.stdin is not None and child.stdout is not None
        child.stdin.write(framing.encode(order))
        feeding = asyncio.create_task(_feed(child.stdin, requests))
        cleanup.push_async_callback(_stop, child, feeding)
        while output := await _read_output(child.stdout):
            if output.HasField("failure"):
                raise ResticError(ResticCause(output.failure.cause), output.failure.message)
            await on_output(output)
    detail = "the leader's relay process ended, perhaps for lack of memory"
    raise failures.describe(ResticCause.OTHER, access.url, detail)


async def _feed(stdin: asyncio.StreamWriter, requests: AsyncIterable[bytes]) -> None:
    async for data in requests:
        stdin.write(data)
        await stdin.drain()


async def _read_output(stdout: asyncio.StreamReader) -> RelayOutput | None:
    try:
        length = framing.length_of(await stdout.readexactly(framing.PREFIX_BYTES))
        return RelayOutput.FromString(await stdout.readexactly(length))
    except (asyncio.IncompleteReadError, ConnectionError):
        return None


async def _stop(child: asyncio.subprocess.Process, feeding: asyncio.Task[None]) -> None:
    """End the process, after giving it time to remove its lock."""
    assert child.stdin is not None and child.stdout is not None
    feeding.cancel()
    child.stdin.close()
    try:
        await asyncio.gather(feeding, return_exceptions=True)  # It fails if the process has ended.
        with contextlib.suppress(TimeoutError, ConnectionError):
            async with asyncio.timeout(process.STOP_S):
                while await child.stdout.read(framing.FRAME_BYTES_MAX):
                    pass
                await child.wait()
    finally:
        if child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                child.kill()
