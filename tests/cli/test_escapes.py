"""Users' escape sequences reach a terminal only as text."""

from __future__ import annotations

import contextlib
import io
import json
import os
import subprocess
import sys

import pytest

from holdfast.cli import terminal
from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(180)
TEXT, SHOWN = "a\x1b]0;title\x07\x9b2J\rb", r"a\x1b]0;title\x07\x9b2J\x0db"
VALUE = "get configmap/note -o jsonpath={.data.a}"


@pytest.fixture(scope="module")
def lab(local_cluster: HollowCluster) -> HollowCluster:
    local_cluster.run("create", "configmap", "note", f"--from-literal=a={TEXT}")
    subject = {"kind": "ConfigMap", "name": "note", "namespace": local_cluster.namespace}
    event = {"apiVersion": "v1", "kind": "Event", "metadata": {"name": "note"}, "message": TEXT}
    local_cluster.run("create", "-f-", stdin=json.dumps(event | {"involvedObject": subject}))
    return local_cluster


@pytest.mark.parametrize("command", [VALUE, f"delete pod a --timeout={TEXT}"], ids=["out", "err"])
def test_all_text_for_a_terminal_is_escaped(lab: HollowCluster, command: str) -> None:
    master, slave = os.openpty()
    argv, shown = [sys.executable, "-m", "holdfast.cli.main", *command.split(" ")], b""
    with subprocess.Popen(argv, env=lab.environment, stdout=slave, stderr=slave):
        os.close(slave)
        with os.fdopen(master, "rb", buffering=0) as screen, contextlib.suppress(OSError):
            while data := screen.read(4096):
                shown += data
    assert SHOWN in shown.decode()


@pytest.mark.parametrize("command", ["describe configmap/note", "events", "get events"])
def test_tables_and_descriptions_are_escaped_in_a_pipe_too(
    lab: HollowCluster, command: str
) -> None:
    assert r"a\x1b]0;title\x07\x9b2J" in lab.run(*command.split())


def test_a_pipe_gets_an_exact_value(lab: HollowCluster) -> None:
    lab.run("create", "configmap", "prompt", "--from-literal=a=\x1b[31m>")
    assert lab.run(*VALUE.replace("note", "prompt").split()) == "\x1b[31m>"


class _Screen(io.BytesIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize("size", [1, 2, 100])
async def test_a_log_is_escaped_however_it_is_split(size: int) -> None:
    data = f"{TEXT} €\r\n\x1b[31m\n".encode()
    for sink, expected in (
        (_Screen(), f"{SHOWN} €\n\x1b[31m\x1b[0m\n".encode()),
        (io.BytesIO(), data),
    ):
        with io.TextIOWrapper(sink, "utf-8") as stream:
            writer = terminal.LogWriter(stream)
            for start in range(0, len(data), size):
                await writer.write(data[start : start + size])
            assert sink.getvalue() == expected
