"""Test the readiness notification that a program sends once to systemd or to `holdfast up`.

`ready.VARIABLE` names the environment variable that holds the pipe to `holdfast up`.
`ready.SYSTEMD` names the one that holds the path of systemd's notification socket.
"""

import os
import socket

import pytest

from holdfast.system.process import ready


@pytest.fixture(autouse=True)
def _no_supervisor(monkeypatch):
    monkeypatch.delenv(ready.VARIABLE, raising=False)
    monkeypatch.delenv(ready.SYSTEMD, raising=False)


@pytest.fixture(params=["file", "abstract"])
def systemd(request, tmp_path, monkeypatch):
    """Yield a notification socket like the one that systemd provides to a unit of Type=notify."""
    path = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.setblocking(False)
        listener.bind(path if request.param == "file" else "\0" + path)
        monkeypatch.setenv(ready.SYSTEMD, path if request.param == "file" else "@" + path)
        yield listener


def test_systemd_is_notified_once(systemd):
    ready.announce()
    ready.announce()
    assert systemd.recv(100) == b"READY=1"
    with pytest.raises(BlockingIOError):
        systemd.recv(100)
    assert ready.SYSTEMD not in os.environ  # child processes must not report readiness


def test_readiness_pipe_receives_one_byte_and_is_closed(monkeypatch):
    reading, writing = os.pipe()
    monkeypatch.setenv(ready.VARIABLE, str(writing))
    ready.announce()
    assert os.read(reading, 10) == b"1"
    assert os.read(reading, 10) == b""
    os.close(reading)


@pytest.mark.parametrize("path", ["", "relative", "/nobody/listens", "@nobody-listens"])
def test_missing_notification_socket_is_ignored(path, monkeypatch):
    monkeypatch.setenv(ready.SYSTEMD, path)
    ready.announce()
