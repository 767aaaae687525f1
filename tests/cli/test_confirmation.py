"""Questions that a coroutine asks, in a real terminal and without one."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator

import psutil
import pytest

from tests.support.waiting import until

PROGRAM = """
import asyncio, click
from holdfast.cli import confirmation

async def ask():
    answers = {"keep": "keep the stored values", "store": "store those of the file"}
    print(confirmation.choose("They differ.", answers, rejection="add --keep or --store"))

click.command()(lambda: asyncio.run(ask()))()
"""
COMMAND = (sys.executable, "-c", PROGRAM)


@pytest.fixture
def asking() -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """Yield the program, once it waits for the answer, and its terminal's keyboard."""
    keyboard, terminal = os.openpty()
    pipe = subprocess.PIPE
    with subprocess.Popen(COMMAND, stdin=terminal, stdout=pipe, stderr=pipe) as process:
        assert process.stderr is not None
        shown = b""
        while b"Answer" not in shown:
            shown += (chunk := os.read(process.stderr.fileno(), 1024))
            assert chunk, shown
        assert b"  keep   keep the stored values\n" in shown
        yield process, keyboard
        process.kill()
    os.close(keyboard)
    os.close(terminal)


def test_only_a_listed_answer_counts(asking: tuple[subprocess.Popen[bytes], int]) -> None:
    process, keyboard = asking
    os.write(keyboard, b"\nyes\nstore\n")
    assert process.communicate(timeout=30)[0].split() == [b"store"]


def test_one_interrupt_ends_the_question(asking: tuple[subprocess.Popen[bytes], int]) -> None:
    process, _ = asking
    # Python would miss a signal that comes between its prompt and its read.
    until(lambda: psutil.Process(process.pid).status() == psutil.STATUS_SLEEPING, "the read")
    process.send_signal(signal.SIGINT)
    assert b"Aborted" in process.communicate(timeout=30)[1]


def test_a_pipe_cannot_answer() -> None:
    result = subprocess.run(COMMAND, input="keep\n", capture_output=True, text=True)
    assert "nothing was changed: add --keep or --store" in result.stderr
    assert (result.returncode, result.stdout) == (2, "")
