"""Test reading, tailing and following container logs in the CRI log format."""

from __future__ import annotations

import asyncio
import random
import time

import pytest

from holdfast.node.streams import logformat, logs
from holdfast.node.streams.logs import LogOptions, LogReader, list_log_files, tail_offset
from holdfast.runtime.hollow import INSTANT, HollowMachine, consecutive_addresses
from holdfast.runtime.hollow_runtime import HollowRuntime
from tests.runtime.conformance import Lab
from tests.support.async_waiting import until

STAMP = "2026-11-21T13:05:23.620535805Z"


def lines(*texts, tag="F"):
    """Return CRI log lines. The tag is "F" for a full line and "P" for a partial one."""
    return b"".join(f"{STAMP} stdout {tag} {text}\n".encode() for text in texts)


async def read(path, finished=True, **options):
    """Return the text of a log. `finished` is whether its container has exited."""
    pieces = [
        piece async for piece in LogReader(path, LogOptions(**options), lambda: finished).pieces()
    ]
    return b"".join(piece.text for piece in pieces)


@pytest.mark.parametrize(
    ("record", "text"),
    [
        (f"{STAMP} stdout F hello", b"hello\n"),
        (f"{STAMP} stderr P part", b"part"),
        (f"{STAMP} stdout F ", b"\n"),
        (f"{STAMP} stdout F a  b", b"a  b\n"),
    ],
)
def test_records(record, text):
    line = logformat.parse(record.encode())
    assert line is not None
    assert line.text == text


@pytest.mark.parametrize("record", [b"", b"nonsense", b"x stdout F", b"x stdin F y"])
def test_malformed_records(record):
    assert logformat.parse(record) is None


def test_times():
    assert logformat.parse_timestamp(b"1970-01-01T00:00:01.5Z") == 1.5
    assert logformat.parse_timestamp(b"1970-01-01T01:00:01.25+01:00") == 1.25
    assert logformat.parse_timestamp(b"1970-01-01T00:00:02Z") == 2


async def test_the_whole_log_through_rotated_files(tmp_path):
    path = tmp_path / "0.log"
    path.write_bytes(lines("4", "5"))
    (tmp_path / "0.log.1").write_bytes(lines("3"))
    (tmp_path / "0.log.2").write_bytes(lines("1", "2"))
    assert [file.name for file in list_log_files(path)] == ["0.log.2", "0.log.1", "0.log"]
    assert await read(path) == b"1\n2\n3\n4\n5\n"
    assert await read(path, tail=3) == b"3\n4\n5\n"
    assert await read(path, tail=4) == b"2\n3\n4\n5\n"
    assert await read(path, tail=0) == b""
    assert await read(path, limit_bytes=3) == b"1\n2"


async def test_a_line_split_over_several_records_is_joined(tmp_path):
    path = tmp_path / "0.log"
    long = lines("a") + lines("b1", "b2", tag="P") + lines("b3") + lines("c1", tag="P")
    path.write_bytes(long + lines("c2"))
    assert await read(path, tail=1) == b"c1c2\n"
    assert await read(path, tail=2) == b"b1b2b3\nc1c2\n"
    assert await read(path, tail=2, timestamps=True) == (f"{STAMP} b1b2b3\n{STAMP} c1c2\n".encode())
    path.write_bytes(long)  # The last line is incomplete.
    assert await read(path, tail=1) == b"c1"
    path.rename(tmp_path / "0.log.1")
    path.write_bytes(lines("c2", "d"))
    assert await read(path, tail=1) == b"d\n"
    assert await read(path, tail=2) == b"c1c2\nd\n"
    assert await read(path, tail=3) == b"b1b2b3\nc1c2\nd\n"


async def test_timestamps_and_since(tmp_path):
    path = tmp_path / "0.log"
    path.write_bytes(lines("a") + b"2030-01-01T00:00:00Z stdout F b\n")
    assert await read(path, since=1893000000.0) == b"b\n"
    assert await read(path, timestamps=True, tail=1) == b"2030-01-01T00:00:00Z b\n"


async def test_no_log(tmp_path):
    with pytest.raises(FileNotFoundError):
        await read(tmp_path / "0.log")


@pytest.mark.parametrize("count", [1, 2, 999, 1000, 5000])
def test_tail_offset_is_found_across_blocks(tmp_path, count):
    path = tmp_path / "0.log"
    path.write_bytes(lines(*(f"line {number} " + "x" * 100 for number in range(1000))))
    with path.open("rb") as file:
        offset, records = tail_offset(file, count)
        file.seek(offset)
        assert len(file.read().splitlines()) == records == min(count, 1000)


async def test_follow_continues_across_rotation_until_the_container_exits(tmp_path):
    path = tmp_path / "0.log"
    path.write_bytes(lines("1"))
    finished = False
    received = []

    async def follow():
        reader = LogReader(path, LogOptions(follow=True), lambda: finished)
        async for piece in reader.pieces():
            received.append(piece.text)

    task = asyncio.create_task(follow())
    await until(lambda: received)
    with path.open("ab") as file:
        file.write(lines("2"))
        path.rename(tmp_path / "0.log.1")
        file.write(lines("3"))
    path.write_bytes(lines("4"))
    finished = True
    await asyncio.wait_for(task, 5)
    assert b"".join(received) == b"1\n2\n3\n4\n"


async def test_stdout_and_stderr_can_be_separated(tmp_path):
    path = tmp_path / "0.log"
    path.write_bytes(lines("a", "b") + lines("c").replace(b"stdout", b"stderr") + lines("d"))
    pieces = [
        piece async for piece in LogReader(path, LogOptions(separate=True), lambda: True).pieces()
    ]
    assert pieces == [(b"a\nb\n", b"stdout"), (b"c\n", b"stderr"), (b"d\n", b"stdout")]


def rotate(path, *texts):
    """Rotate the log as the agent and the runtime do, and write `texts` to the new file."""
    for number in (2, 1):
        old = path.with_name(f"0.log.{number}")
        if old.exists():
            old.rename(path.with_name(f"0.log.{number + 1}"))
    path.rename(path.with_name("0.log.1"))
    path.write_bytes(lines(*texts))


async def test_a_follower_several_rotations_behind_misses_nothing(tmp_path):
    path = tmp_path / "0.log"
    path.write_bytes(lines("1"))
    received = []
    async for piece in LogReader(
        path, LogOptions(follow=True), lambda: len(received) == 4
    ).pieces():
        received.append(piece.text)
        if len(received) == 1:
            rotate(path, "2")
            rotate(path, "3")
            rotate(path, "4")
    assert received == [b"1\n", b"2\n", b"3\n", b"4\n"]


async def test_late_writes_to_a_rotated_file_are_read(tmp_path):
    """The runtime creates the new file before it closes the old one."""
    path = tmp_path / "0.log"
    path.write_bytes(lines("1"))
    received, late = [], []  # `late` gets the open old file in step 1, and a None marker in step 2.

    def is_finished():
        """Act as the runtime, one step per call. The reader calls this before each read.

        The steps are: rotate the log but keep the old file open, do nothing so that the next read
        is empty, and finally write a late line to the old file and close it.
        """
        if received == [b"1\n"] and not late:
            late.append(path.open("ab"))
            rotate(path, "3")
        elif len(late) == 1 and not late[0].closed:
            late.append(None)
        elif len(late) == 2 and not late[0].closed:
            late[0].write(lines("2"))
            late[0].close()
        return received[-1:] == [b"3\n"]

    async for piece in LogReader(path, LogOptions(follow=True), is_finished).pieces():
        received.append(piece.text)
    assert received == [b"1\n", b"2\n", b"3\n"]


async def test_the_last_lines_of_a_container_are_waited_for(tmp_path):
    rng = random.Random(1)
    machine = HollowMachine(rng, consecutive_addresses(1), frozenset({"a"}), frozenset())
    runtime = HollowRuntime(machine, time.time, INSTANT, rng)
    _, container_id = await Lab(runtime, "a", tmp_path).running("ends")
    waiting = asyncio.create_task(logs.wait_until_flushed(runtime, container_id))
    await asyncio.sleep(0)
    assert not waiting.done()
    runtime.kill(container_id, 0)
    await waiting


async def test_a_tail_leaves_out_lines_that_are_written_while_it_is_read(tmp_path):
    path, record = tmp_path / "0.log", f"{STAMP} stdout F line\n"
    path.write_text(record * 3)
    pieces = LogReader(path, LogOptions(tail=2), lambda: False).pieces()
    assert (await anext(pieces)).text == b"line\nline\n"
    with path.open("a") as file:
        file.write(record)
    assert [piece async for piece in pieces] == []
