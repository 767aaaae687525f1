"""Test how `holdfast logs` prints the lines of a search."""

from __future__ import annotations

from holdfast.api.rpc.v1.log_search_pb2 import LogLine
from holdfast.cli.features.log_search import search


def test_a_line_has_its_pod_and_time():
    line = LogLine(time_ns=10**9 + 5, pod="web", container="main", text=b"caf\xe9")
    printed = search.format_lines([line], color=False, timestamps=True)
    assert printed == b"[pod/web/main] 1970-01-01T00:00:01.000000005Z caf\xe9\n"
    assert search.format_lines([line], color=True, timestamps=False).startswith(b"\x1b[")


def test_escape_sequences_in_names_stay_text():
    line = LogLine(pod="\x1b[2Jweb", container="a\nb", text=b"x")
    printed = search.format_lines([line], color=False, timestamps=False)
    assert printed == b"[pod/ [2Jweb/a b] x\n"


def test_a_line_cannot_control_the_terminal_or_pose_as_another():
    text = "\x1b[31mcafé\x1b[0m\t\r[pod/db/db] \x1b]0;title\x07\x9b2J\n".encode() + b"\x9b"
    lines = [LogLine(pod="web", container="main", text=text)]
    printed = search.format_lines(lines, color=False, timestamps=False, is_terminal=True)
    assert printed.decode() == (
        "[pod/web/main] \x1b[31mcafé\x1b[0m\t\\x0d[pod/db/db] \\x1b]0;title\\x07\\x9b2J\\x0a\\x9b"
        "\x1b[0m\n"
    )
    assert text in search.format_lines(lines, color=False, timestamps=False)
