"""Sends commands to Ceph as one of its users.

Commands to the monitors go through librados, because the `ceph` program takes half a second of CPU
time to start, and the distribution's Python bindings belong to another interpreter.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import json
import os
import re
import sys
import weakref
from ctypes import byref, c_char_p, c_size_t, c_uint64, c_void_p
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from holdfast.storaged import commands
from holdfast.storaged.ceph import config, mds_command
from holdfast.storaged.commands import EngineError
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment

TIMEOUT_S = 8
DISK_TIMEOUT_S = 1
REJECTED = (errno.EACCES, errno.EPERM)
"""The codes with which Ceph rejects a key, or a request without permission."""
_NOT_JSON = re.compile(rb'":-?(?:nan|inf)\b')
"""Numbers that Ceph prints, although JSON has none such."""


class CephUser:
    """A user whose key is in the configuration file at `path`. All methods raise EngineError."""

    def __init__(self, name: str, path: Path) -> None:
        self.name = name
        self.path = path
        self.flags = ("--conf", str(path), "--id", name)
        """The arguments that make Ceph's programs act as this user."""
        self._connection: _Connection | None = None
        self._changes = 0

    def configure(self, assignment: StorageAssignment, key: str) -> None:
        """Write the configuration file, if it has changed."""
        settings = {**config.CLIENT, "key": key, "keyring": os.devnull}
        text = config.render(assignment, settings)
        if not self.path.exists() or self.path.read_bytes() != text:
            atomic_files.write(self.path, text, atomic_files.Durability.OLD_OR_NEW)
            self._connection = None
            self._changes += 1

    def forget(self) -> None:
        """Delete the key, and close the connection."""
        self.path.unlink(missing_ok=True)
        self._connection = None

    async def send(self, prefix: str, data: bytes = b"", /, **arguments: object) -> bytes:
        """Send a command, with `data` as its input, and return its output."""
        command = json.dumps({"prefix": prefix, **arguments}).encode()
        return await asyncio.to_thread((await self._connect()).send, command, data)

    async def ask_disk(self, number: int, prefix: str) -> bytes:
        """Send a command to an OSD, and return its output."""
        command = json.dumps({"prefix": prefix, "format": "json"}).encode()
        return await asyncio.to_thread((await self._connect()).send, command, b"", number)

    async def ask_manager(self, prefix: str, /, **arguments: object) -> bytes:
        """Send the active manager a command that the monitors do not forward. Return its output."""
        name = (await self.query("mgr stat"))["active_name"]
        command = json.dumps({"prefix": prefix, "format": "json", **arguments}).encode()
        return await asyncio.to_thread((await self._connect()).send, command, b"", name.encode())

    async def log_in(self) -> None:
        """Connect to the monitors, unless that was done."""
        await self._connect()

    async def _connect(self) -> _Connection:
        changes = self._changes
        connection = self._connection or await asyncio.to_thread(_Connection, self.name, self.path)
        if changes == self._changes:  # Otherwise it may have an old key or old addresses.
            self._connection = connection
        return connection

    async def query(self, prefix: str, /, **arguments: object) -> Any:
        """Send a command, and return its decoded output."""
        output = await self.send(prefix, format="json", **arguments)
        return json.loads(_NOT_JSON.sub(b'":0', output))

    async def ask_file_server(self, prefix: str, /, **arguments: object) -> str:
        """Send a command to the active file server, and return its output."""
        program = (sys.executable, "-I", "-S", mds_command.__file__, self.name, self.path)
        command = json.dumps({"prefix": prefix, **arguments})
        return await commands.run(*program, f"{config.FILE_SYSTEM}:0", command)

    async def rbd(self, *arguments: str, timeout_s: float | None = commands.TIMEOUT_S) -> str:
        """Run `rbd`, and return its output."""
        return await commands.run("rbd", *self.flags, *arguments, timeout_s=timeout_s)

    async def query_rbd(self, *arguments: str) -> Any:
        """Run `rbd`, and return its decoded output. An empty output becomes an empty dict."""
        return json.loads((await self.rbd(*arguments, "--format=json")).strip() or "{}")


@cache
def _librados() -> ctypes.CDLL:
    return ctypes.CDLL("librados.so.2")


class _Connection:
    """A connection to the monitors, which is closed once no thread uses it. Its methods block."""

    def __init__(self, user: str, path: Path) -> None:
        library, self._handle = _librados(), c_void_p()
        name = f"client.{user}".encode()
        _check(library.rados_create2(byref(self._handle), b"ceph", name, c_uint64(0)))
        weakref.finalize(self, library.rados_shutdown, self._handle)
        _check(library.rados_conf_read_file(self._handle, os.fsencode(path)))
        for option in (b"client_mount_timeout", b"rados_mon_op_timeout"):
            _check(library.rados_conf_set(self._handle, option, b"%d" % TIMEOUT_S))
        _check(
            library.rados_conf_set(self._handle, b"rados_osd_op_timeout", b"%d" % DISK_TIMEOUT_S)
        )
        _check(library.rados_connect(self._handle))

    def send(self, command: bytes, data: bytes, target: int | bytes | None = None) -> bytes:
        """Send to the monitors, unless `target` is an OSD's number or a manager's name."""
        library = _librados()
        buffers = [(c_void_p(), c_size_t()) for _ in ("output", "message")]
        call = library.rados_mon_command if target is None else library.rados_osd_command
        if isinstance(target, bytes):
            call = library.rados_mgr_command_target
        result = call(
            self._handle,
            *(() if target is None else (target,)),
            *(byref(c_char_p(command)), c_size_t(1), data, c_size_t(len(data))),
            *(byref(part) for buffer in buffers for part in buffer),
        )
        output, message = (ctypes.string_at(start, size.value) for start, size in buffers)
        for start, _ in buffers:
            library.rados_buffer_free(start)
        _check(result, commands.last_lines(message))
        return output


def _check(result: int, message: str = "") -> None:
    if result == -errno.ETIMEDOUT:
        raise EngineError(errno.ETIMEDOUT, f"the storage pool did not answer in {TIMEOUT_S} s")
    if result < 0:
        raise EngineError(-result, message or f"the storage pool: {os.strerror(-result)}")
