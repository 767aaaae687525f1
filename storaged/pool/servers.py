"""One of Ceph's servers on this node. It runs as the user `ceph`, without any capability."""

from __future__ import annotations

import asyncio
import shutil
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.storaged import commands
from holdfast.storaged.ceph import config
from holdfast.storaged.processes import DetachedProcess
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment

USER = "ceph"
FORMAT_S = 600.0
_UNPRIVILEGED = ("setpriv", "--reuid", USER, "--regid", USER, "--clear-groups", "--no-new-privs")


@cache
def _class_settings() -> config.Settings:
    """Locate the code that serves block volumes. Debian 13's default is a relative path."""
    found = Path("/usr/lib").glob("*-linux-gnu/rados-classes")
    return {"osd_class_dir": path} if (path := next(found, None)) else {}


class CephServer:
    """A server in a directory that belongs to root. It can write only to `data` and `run` there."""

    def __init__(self, kind: str, directory: Path) -> None:
        self.kind = kind
        """Ceph's name for it: mon, mgr, mds or osd."""
        self.directory = directory
        self.process = DetachedProcess(directory)

    def configure(self, assignment: StorageAssignment) -> None:
        """Create the directories, and write the configuration for the next start."""
        for name, owner in (("", "root"), ("data", USER), ("run", USER)):
            path = self.directory / name
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
            if path.stat().st_mode & 0o777 != 0o750:
                shutil.chown(path, owner, USER)
                path.chmod(0o750)
        settings = {**config.SERVER, **(_class_settings() if self.kind == "osd" else {})}
        self.write("ceph.conf", config.render(assignment, settings))
        if self.kind == "mgr":
            # All of the manager's modules import bcrypt, but only Ceph's dashboard calls it. That
            # of Debian 13 refuses to load in their subinterpreters, so an empty one hides it.
            self.write("bcrypt.py", b"")

    def has(self, name: str) -> bool:
        """Return whether the directory has this file."""
        return (self.directory / name).exists()

    def has_other_key(self, key: str) -> bool:
        """Return whether the server has a keyring without this key."""
        return self.has("keyring") and key.encode() not in (self.directory / "keyring").read_bytes()

    def runs_with(self, key: str, duration_s: float) -> bool:
        """Return whether it has run with this key for some time. Stop it before its key changes."""
        return not self.has_other_key(key) and self.process.has_run_for(duration_s)

    def write(self, name: str, data: bytes) -> None:
        """Write a file that the server can read, if it has changed."""
        path = self.directory / name
        if not path.exists() or path.read_bytes() != data:
            atomic_files.write(path, data, atomic_files.Durability.NEW)
        if path.stat().st_mode & 0o777 != 0o640:
            shutil.chown(path, group=USER)
            path.chmod(0o640)

    async def run_tool(self, *argv: str) -> str:
        """Run a program as the server's user, in its directory, and return its output.

        Raises EngineError.
        """
        tool = (*_UNPRIVILEGED, "--pdeathsig", "KILL", *argv)
        return await commands.run(*tool, cwd=self.directory, timeout_s=FORMAT_S)

    async def run_offline(self, name: str, *flags: str) -> None:
        """Run the stopped server's own program for one task. Raises EngineError."""
        await self.run_tool(*self._argv(name), *flags)

    async def format(self, name: str, *flags: str) -> None:
        """Create the server's store, and then the file `formatted`. Raises EngineError."""
        await self.run_tool("find", "data", "-mindepth", "1", "-delete")
        await self.run_offline(name, "--mkfs", *flags)
        await commands.run("sync", "--file-system", self.directory, timeout_s=FORMAT_S)
        self.write("formatted", b"")

    async def keep_running(self, name: str, address: str, *flags: str) -> str:
        """Have the server listen at an address. Return its last words if it keeps exiting."""
        if self.has("address") and (self.directory / "address").read_text() != address:
            await self.process.stop()
        self.write("address", address.encode())
        listen = ("--public-addr", f"v2:{config.host(address)}")
        modules = ("env", f"PYTHONPATH={config.HERE}") if self.kind == "mgr" else ()
        argv = (*_UNPRIVILEGED, *modules, *self._argv(name), "-f", *listen, *flags)
        return await self.process.keep_running(argv)

    async def remove(self) -> None:
        """Stop the server, and delete its directory."""
        await self.process.stop()
        if self.directory.exists():
            await asyncio.to_thread(shutil.rmtree, self.directory)

    def _argv(self, name: str) -> tuple[str, ...]:
        return (f"ceph-{self.kind}", "--conf", f"{config.HERE}/ceph.conf", "--id", name)
