"""Test that the status line appears only on a terminal, after a delay, and never on stdout."""

from __future__ import annotations

import asyncio
import io
import socket
import sys

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError
from holdfast.cli import progress, session
from holdfast.cli.progress import StatusLine
from tests.support.async_waiting import until


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> Terminal:
    """Replace standard error with a fake terminal.

    Call this in the test itself, because pytest installs its own stream before each test.
    """
    terminal = Terminal()
    monkeypatch.setattr(sys, "stderr", terminal)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(progress, "DELAY_S", 0.05)
    return terminal


async def test_fast_operation_shows_no_status_line(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = on_a_terminal(monkeypatch)
    async with StatusLine("working"):
        pass
    assert terminal.getvalue() == ""


async def test_slow_operation_shows_one_status_line(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    terminal = on_a_terminal(monkeypatch)
    async with StatusLine("working") as status_line:
        await until(lambda: "working" in terminal.getvalue())
        status_line.text("still working")
        status_line.echo("pod/web deleted")
        await until(lambda: "still working" in terminal.getvalue())
    assert capsys.readouterr().out == "pod/web deleted\n"


async def test_a_note_gets_a_line_of_its_own_which_no_redraw_erases(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    terminal = on_a_terminal(monkeypatch)
    async with StatusLine("0 of 1 ready\n  job/migrate: running") as status_line:
        await until(lambda: "running" in terminal.getvalue())
        status_line.note("migrated")
        await until(lambda: "running" in terminal.getvalue().partition("migrated")[2])
    before, _, after = terminal.getvalue().partition("migrated\n")
    erase_line, line_up = "\x1b[2K", "\x1b[1A"
    assert before.endswith(erase_line)
    assert line_up not in after.partition("0 of 1 ready")[0]


async def test_text_is_cut_to_the_screen_and_each_row_is_erased(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    terminal = on_a_terminal(monkeypatch)
    async with StatusLine("word " * 1000):
        await until(lambda: "word" in terminal.getvalue())
    drawn, _, erased = terminal.getvalue().rpartition("\x1b[?7l")[2].partition("\x1b[?7h")
    rows = drawn.split("\r\n")
    assert max(map(len, rows)) <= 80
    assert len(rows) == erased.count("\x1b[2K") == 24


async def test_status_line_is_not_redrawn_for_every_output_line(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    terminal = on_a_terminal(monkeypatch)
    async with StatusLine("working") as status_line:
        await asyncio.sleep(0.3)
        for number in range(1500):
            status_line.echo(str(number))
    assert capsys.readouterr().out.split() == [str(number) for number in range(1500)]
    redraws = terminal.getvalue().count("\x1b[?25l")  # each redraw hides the cursor
    assert 1 <= redraws <= 3


async def test_no_status_line_is_shown_without_a_terminal(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(progress, "DELAY_S", 0.0)
    async with StatusLine("working") as status_line:
        await asyncio.sleep(0.05)
        status_line.echo("line")
    captured = capsys.readouterr()
    assert (captured.out, captured.err) == ("line\n", "")


async def test_only_the_outermost_status_line_is_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = on_a_terminal(monkeypatch)
    async with StatusLine("outer"), StatusLine("inner"):
        await asyncio.sleep(0.3)
    assert "outer" in terminal.getvalue() and "inner" not in terminal.getvalue()


async def test_status_line_names_an_unresponsive_control_node(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    terminal = on_a_terminal(monkeypatch)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        async with Client.connect(Endpoint((address,))) as client:
            status_task = asyncio.create_task(session.show_connecting(client))
            while f"waiting for the control node at {address}" not in terminal.getvalue():
                with pytest.raises(ApiError):
                    await client.status(timeout_s=0.5)
            status_task.cancel()
