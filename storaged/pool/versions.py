"""Finds out which version of Ceph this node has installed, and which its servers run.

They differ from an update of the packages until the servers restart.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import shutil
import socket
import subprocess
from collections.abc import Iterable
from pathlib import Path

from holdfast.api.features.storagepool.releases import version_numbers
from holdfast.storaged import commands
from holdfast.system.packages import installed_programs, outside_programs

ANSWER_S = 2.0
_LENGTH_BYTES, _ANSWER_BYTES_MAX = 4, 4096


def installed() -> str:
    """Return the installed version, or "". It blocks."""
    return installed_programs.find(outside_programs.CEPH).version


def has_aes256k() -> bool:
    """Return whether the installed Ceph has that cipher. It blocks.

    The version does not tell, because distributions add security fixes to older releases.
    """
    try:
        path = Path(shutil.which("monmaptool") or "/usr/bin/monmaptool")
        return _has_cipher_flags(path, path.stat().st_ctime_ns)
    except (OSError, subprocess.TimeoutExpired):
        return False


@functools.lru_cache(maxsize=1)
def _has_cipher_flags(monmaptool: Path, _changed_at_ns: int) -> bool:
    command = [str(monmaptool), "--help"]
    usage = subprocess.run(command, capture_output=True, timeout=commands.TIMEOUT_S, check=False)
    return b"--auth-service-cipher" in usage.stdout + usage.stderr


def oldest_running(directories: Iterable[Path]) -> str:
    """Return the oldest version of the servers in these directories, or "". It blocks."""
    found = []
    for directory in directories:
        with contextlib.suppress(OSError, ValueError, KeyError):
            found.append(_ask(directory))
    return min(found, key=version_numbers, default="")


def _ask(directory: Path) -> str:
    """Ask at the admin socket, which needs no quorum. Its whole path is too long to connect to."""
    descriptor = os.open(directory / "run/admin.sock", os.O_PATH | os.O_NOFOLLOW)
    try:
        with socket.socket(socket.AF_UNIX) as server, server.makefile("rb") as answer:
            server.settimeout(ANSWER_S)
            server.connect(f"/proc/self/fd/{descriptor}")
            server.sendall(b'{"prefix": "version"}\0')
            length = min(int.from_bytes(answer.read(_LENGTH_BYTES)), _ANSWER_BYTES_MAX)
            return outside_programs.version_in(json.loads(answer.read(length))["version"])
    finally:
        os.close(descriptor)
