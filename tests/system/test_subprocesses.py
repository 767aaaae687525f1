"""Test that both forms of the command runner agree, and how each interruption ends."""

from __future__ import annotations

import asyncio
import os
import signal
from functools import partial
from pathlib import Path
from subprocess import TimeoutExpired

import pytest

from holdfast.system.process import subprocesses
from holdfast.system.process.subprocesses import OnInterruption

BOTH_FORMS = pytest.mark.parametrize(
    "run",
    [partial(asyncio.to_thread, subprocesses.run), subprocesses.run_async],
    ids=["blocking", "async"],
)


@BOTH_FORMS
@pytest.mark.parametrize(
    ("script", "options", "expected"),
    [
        ("cat; printf b >&2; exit 3", {"stdin": "a"}, (3, "a", "b")),
        ("printf a; printf b >&2", {"merge_stderr": True}, (0, "ab", "")),
        ("readlink /proc/self/fd/0", {}, (0, "/dev/null\n", "")),
        ("true", {"stdin": "unread" * 100_000}, (0, "", "")),
        (r"printf '\377'", {}, (0, "\ufffd", "")),
        ("printf $WORD", {"env": {"WORD": "a"}}, (0, "a", "")),
    ],
)
async def test_the_result_has_the_code_and_the_output(run, script, options, expected) -> None:
    result = await run(["/bin/sh", "-c", script], **options)
    assert (result.returncode, result.stdout, result.stderr) == expected


@BOTH_FORMS
async def test_a_missing_or_slow_command_raises(run, tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        await run([tmp_path / "missing"])
    with pytest.raises(TimeoutExpired):
        await run(["sleep", "30"], timeout_s=0.01)


def test_a_failure_names_the_program_and_its_reason() -> None:
    assert subprocesses.output_of("cat", stdin="a") == "a"
    with pytest.raises(OSError, match=r"^sh failed: no room$"):
        subprocesses.output_of("sh", "-c", "echo no room >&2; false")


@pytest.mark.parametrize("choice", OnInterruption)
async def test_the_caller_chooses_what_cancellation_does(
    choice: OnInterruption, monkeypatch: pytest.MonkeyPatch
) -> None:
    children, create = [], asyncio.create_subprocess_exec

    async def remember(*argv, **options):
        children.append(await create(*argv, **options))
        return children[0]

    monkeypatch.setattr(asyncio, "create_subprocess_exec", remember)
    started = asyncio.Future[int]()
    task = asyncio.create_task(
        subprocesses.run_async(["sleep", "30"], on_start=started.set_result, on_interruption=choice)
    )
    pid = await started
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    (child,) = children
    ended_by = signal.SIGKILL
    if choice is OnInterruption.KILL_AND_WAIT:
        assert child.returncode is not None
    elif choice is OnInterruption.LEAVE_RUNNING:
        ended_by = signal.SIGTERM
        os.kill(pid, ended_by)
    await child.communicate()
    assert child.returncode == -ended_by
