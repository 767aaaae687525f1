"""Finding a listening Unix socket, in a network namespace that has no others."""

from __future__ import annotations

import subprocess
import sys

import pytest

from holdfast.runtime import podports

pytestmark = pytest.mark.integration
PROGRAM = """
import socket
server = socket.socket(socket.AF_UNIX)
server.bind(b"\\0not \\xff text")
input("bound\\n")
server.listen()
input("listening\\n")
"""


def test_a_socket_counts_once_it_listens() -> None:
    argv, pipe = ["unshare", "--net", sys.executable, "-c", PROGRAM], subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, bufsize=0) as program:
        assert program.stdin and program.stdout
        for listens in (False, True):
            assert program.stdout.readline()
            assert podports.has_unix_listener(program.pid) == listens
            program.stdin.write(b"\n")
    assert not podports.has_unix_listener(program.pid)
