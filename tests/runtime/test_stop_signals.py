"""Test stopping a container's main process with a custom stop signal."""

from __future__ import annotations

import asyncio
import signal
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.objects.pods.probes import SIGNALS
from holdfast.api.transport.channel import GrpcChannel
from holdfast.runtime.processes import TaskService, signal_number

SCRIPT = "trap 'echo int; sleep 0.2; exit 3' INT; echo up; while :; do sleep 0.01; done"


async def _fail_if_called(call: Any) -> Any:
    raise AssertionError(call)


async def test_process_is_signalled_once_and_waited_for(tmp_path: Path) -> None:
    channel = GrpcChannel("unix:/nowhere")
    processes = TaskService(channel, tmp_path, _fail_if_called)
    process = await asyncio.create_subprocess_exec(
        "sh", "-c", SCRIPT, stdout=asyncio.subprocess.PIPE
    )
    assert process.stdout is not None
    assert await process.stdout.readline() == b"up\n"
    cgroup_lines = await asyncio.to_thread(Path(f"/proc/{process.pid}/cgroup").read_text)
    cgroup = cgroup_lines.splitlines()[0]
    # `end` signals a process only if the given container ID occurs in the name of its cgroup, and
    # otherwise returns False. The test process's own cgroup stands in for that ID.
    assert not await processes.end(process.pid, "of another container", "SIGINT", 30)
    stops = (processes.end(process.pid, cgroup, "SIGINT", 30) for _ in range(2))
    assert await asyncio.gather(*stops) == [True, True]
    assert await process.stdout.read() == b"int\n"
    assert await process.wait() == 3
    assert await processes.end(process.pid, cgroup, "SIGINT", 30), "the process has already exited"
    await channel.close()


@pytest.mark.parametrize(
    ("name", "expected"),
    [("SIGINT", 2), ("SIGRTMIN+3", signal.SIGRTMIN + 3), ("SIGRTMAX-1", signal.SIGRTMAX - 1)],
)
def test_numbers(name: str, expected: int) -> None:
    assert signal_number(name) == expected


def test_every_accepted_signal_has_a_number() -> None:
    assert {signal_number(name) for name in SIGNALS} == set(range(1, 65)) - {32, 33}
