"""Test that logging never raises, even if standard error is closed, full or a broken pipe."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from holdfast.system.process.logs import LineLogger

LOGGING_PROGRAM = """
import sys
from holdfast.system.process import logs
import structlog
logs.configure("test")
structlog.get_logger().error("one", number=1 << 70, text="\\udcff", what=object, **{"ö": {1: 2}})
try:
    raise ValueError("\\udcff")
except ValueError as error:
    structlog.get_logger().error("two", exc_info=error)
print("went on")
"""


def run(code: str, redirection: str) -> str:
    """Run Python `code` with a shell redirection of stderr, and return its standard output."""
    command = ["sh", "-c", f'exec "$0" -c "$1" {redirection}', sys.executable, code]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


@pytest.mark.parametrize("redirection", ["2>/dev/full", "2>&-", "2>/dev/null"])
def test_program_continues_if_stderr_is_unwritable(redirection: str) -> None:
    assert run(LOGGING_PROGRAM, redirection) == "went on\n"


def test_values_that_json_cannot_encode_are_still_logged(tmp_path: Path) -> None:
    run(LOGGING_PROGRAM, f"2>{tmp_path}/log")
    lines = [json.loads(line) for line in (tmp_path / "log").read_text().splitlines()]
    assert [line["event"] for line in lines] == ["one", "two"]
    assert lines[0]["number"] == 1 << 70


def test_broken_pipe_counts_as_a_lost_line() -> None:
    reading, writing = os.pipe()
    os.close(reading)
    logger = LineLogger(writing)
    logger.msg(b"nobody reads this")
    os.close(writing)
    assert logger.lost == 1


def test_truncated_line_does_not_corrupt_later_lines() -> None:
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    logger = LineLogger(writing)
    logger.msg(bytes(1 << 20))  # more than the pipe's capacity
    logger.msg(b"nor this")
    os.read(reading, 1 << 20)
    # The first line was truncated and the second dropped. The next event reports both as lost.
    assert logger.report_lost(None, "info", {"event": "room"}) == {"event": "room", "lines_lost": 2}
    logger.msg(b"whole")
    logger.msg(b"again")
    assert os.read(reading, 100) == b"\nwhole\nagain\n"
    assert logger.lost == 0
    os.close(reading)
    os.close(writing)
