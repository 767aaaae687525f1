"""Test `port-forward` as a child process. Hollow pods run an echo server on port 7.

The fixture `web` is the shared test cluster with the Deployment "web" rolled out (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message. Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import re
import signal
import socket
import subprocess

import pytest

from tests.support.hollow_cluster import HollowCluster


def exchange(port: int, text: bytes) -> bytes:
    """Send `text`, close the sending side, and return the whole response."""
    with socket.create_connection(("127.0.0.1", port), 30) as connection:
        connection.sendall(text)
        connection.shutdown(socket.SHUT_WR)
        received = b""
        while data := connection.recv(65536):
            received += data
    return received


def test_data_is_forwarded_in_both_directions(web: HollowCluster) -> None:
    forwarding = web.process("port-forward", "deployment/web", ":7", ":9")
    assert forwarding.stdout is not None
    try:
        lines = [forwarding.stdout.readline()]
        while "-> 9" not in lines[-1]:
            lines.append(forwarding.stdout.readline())
        matches = [re.fullmatch(r"Forwarding from 127\.0\.0\.1:(\d+) -> (7|9)\n", x) for x in lines]
        echo_port, closed_port = (int(match[1]) for match in matches if match)
        large = bytes(range(256)) * 4096
        assert exchange(echo_port, large) == large
        with pytest.raises(ConnectionResetError):
            exchange(closed_port, b"hello")
        web.run("delete", "pods", "--all")
        web.run("wait", "pods", "-l", "app=web", "--for=condition=Ready", "--timeout=30s")
        assert exchange(echo_port, b"to another pod") == b"to another pod"
    finally:
        forwarding.send_signal(signal.SIGINT)
        try:
            _, stderr = forwarding.communicate(timeout=30)
        except subprocess.TimeoutExpired:
            forwarding.kill()
            raise
    assert (
        stderr.rstrip() == "error: port 9: cannot connect to port 9 of the pod: Connection refused"
    )
    assert forwarding.returncode == 130


def test_invalid_targets_are_rejected(web: HollowCluster) -> None:
    assert "not found" in web.refused("port-forward", "none", "80")
    assert "no port 9" in web.refused("port-forward", "svc/web", "9")
    web.refused("port-forward", "deployment/web", "80:", code=2)
