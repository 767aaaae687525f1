"""A command's result is returned, and a command does not outlive its cancelled call."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from holdfast.netproxy import subprocesses
from holdfast.system.process.concurrency import in_background


async def test_a_command_may_fail_before_it_has_read_its_input() -> None:
    script = "head -c 2; echo bad >&2; exit 3"
    result = await subprocesses.run(("sh", "-c", script), "x" * (1 << 20))
    assert (result.returncode, result.stdout, result.stderr) == (3, "xx", "bad\n")


async def test_a_cancelled_command_is_killed(tmp_path: Path) -> None:
    os.mkfifo(fifo := tmp_path / "pid")
    argv = ("sh", "-c", 'echo $$ > "$0"; exec sleep 600', str(fifo))
    async with in_background(subprocesses.run(argv)):
        pid = int(await asyncio.to_thread(fifo.read_text))
    assert not await asyncio.to_thread(Path(f"/proc/{pid}").exists)
