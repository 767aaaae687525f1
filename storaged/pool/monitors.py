"""Runs this node's monitor, and the manager and file server that go with it.

Only the first monitors of a pool start from an empty map. Any later one, including one that has
lost its store, needs the map of a running majority. Wiped monitors therefore cannot found a second,
empty pool.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import keys
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolMonitor
from holdfast.storaged.ceph import config
from holdfast.storaged.commands import EngineError
from holdfast.storaged.pool import addresses, rekeying, versions
from holdfast.storaged.pool.servers import CephServer

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
    from holdfast.storaged.ceph.user import CephUser

SETTLED_S = 20.0
"""After a server has run for this long, the leader has no observation from before its start."""
_ALL = "allow *"
_CAPABILITIES = {
    "mgr": ["mon", "profile mgr", "osd", _ALL, "mds", _ALL],
    "mds": [
        *("mon", "profile mds", "mgr", "profile mds"),
        *("osd", "allow rw tag cephfs *=*", "mds", "allow"),
    ],
}
_TITLES = {"mon": "monitor", "mgr": "manager", "mds": "file server"}


class LocalMonitor:
    """The monitor that has the name of `directory`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._servers = [CephServer(kind, directory / kind) for kind in _TITLES]

    async def sync(
        self, wanted: PoolMonitor, assignment: StorageAssignment, admin: CephUser
    ) -> str:
        """Start what does not run. Return a problem, or "". Raises EngineError or OSError."""
        problem = ""
        for server in self._servers:
            server.configure(assignment)
            if server.kind == "mon" and not server.has("data/store.db/CURRENT"):
                (server.directory / "formatted").unlink(missing_ok=True)
            if server.kind == "mon" and not server.has("formatted"):
                if wanted.removing:
                    return ""
                await _create_store(server, wanted.name, assignment, admin)
            elif not server.has("keyring"):
                entity, caps = f"{server.kind}.{wanted.name}", _CAPABILITIES[server.kind]
                keyring = await admin.send("auth get-or-create", entity=entity, caps=caps)
                server.write("keyring", keyring)
            if server.kind == "mon":
                await self._follow_addresses(wanted.name, assignment)
            if server.has_other_key(key := _rotated_key(server, wanted, assignment)):
                await _change_key(server, wanted.name, key, admin)
            if failure := await server.keep_running(wanted.name, wanted.address):
                problem = problem or f"the {_TITLES[server.kind]} keeps exiting: {failure}"
        return problem

    def has_applied_keys(self, wanted: PoolMonitor, assignment: StorageAssignment) -> bool:
        """Return whether all three servers run with the keys of an assignment."""
        return all(
            server.runs_with(_rotated_key(server, wanted, assignment), SETTLED_S)
            for server in self._servers
        )

    def describe(self) -> PoolMonitor:
        """Return the monitor's name, and the address at which it last ran."""
        path = self._servers[0].directory / "address"
        address = path.read_text() if path.exists() else ""
        return PoolMonitor(name=self._directory.name, address=address)

    async def _follow_addresses(self, name: str, assignment: StorageAssignment) -> None:
        """Write the addresses of monitors that have moved with their stores into the map."""
        server, wanted = self._servers[0], addresses.of_monitors(assignment)
        known = {name: self.describe().address or wanted[name]}
        with contextlib.suppress(FileNotFoundError, ValueError):
            known = json.loads((server.directory / "peers").read_bytes())
        if addresses.moves(known, wanted):
            for each in self._servers:
                await each.process.stop(kill=True)  # They cannot sign off without a quorum.
            await server.run_offline(name, "-f", "--extract-monmap", f"{config.HERE}/run/map")
            listing = await server.run_tool("monmaptool", "--conf=ceph.conf", "--print", "run/map")
            # Root opens no path that the server can replace with a link.
            encoded = base64.b64decode(await server.run_tool("base64", "run/map"))
            if (moved := addresses.moved_map(encoded, listing, wanted)) != encoded:
                server.write("map", moved)
                await server.run_offline(name, "-f", "--inject-monmap", f"{config.HERE}/map")
        server.write("peers", json.dumps(wanted, sort_keys=True).encode())

    async def retire(self, admin: CephUser) -> bool:
        """Erase the monitor and return True if the others have removed it. Otherwise it runs on.

        The leader's word is not enough, because it may have been restored from an older backup.
        """
        name, has_store = self._directory.name, self._servers[0].has("formatted")
        with contextlib.suppress(EngineError):
            known = (await admin.query("mon dump"))["mons"] if has_store else ()
            if all(monitor["name"] != name for monitor in known):
                await self.erase()
                return True
        for server in self._servers:
            if server.has("address"):
                await server.keep_running(name, (server.directory / "address").read_text())
        return False

    async def erase(self) -> None:
        """Stop the servers, and delete their files."""
        for server in reversed(self._servers):
            await server.remove()
        if self._directory.exists():
            self._directory.rmdir()


def _rotated_key(server: CephServer, wanted: PoolMonitor, assignment: StorageAssignment) -> str:
    """Return the key that a rotation has given a server, or "" if it keeps the one that it has."""
    state = assignment.keys
    if server.kind == "mon":
        return keys.derive(state.root, "mon.") if state.generation and state.root else ""
    is_rotated = state.root and (state.generation or wanted.node in state.switched_nodes)
    entity = f"{server.kind}.{wanted.name}"
    return keys.derive(keys.root_of(state, wanted.node), entity) if is_rotated else ""


async def _change_key(server: CephServer, name: str, key: str, admin: CephUser) -> None:
    """Stop a server and give it another key. The file `keyring` changes last."""
    if server.kind == "mon":  # The monitors keep their shared key beside their stores.
        server.write("next-keyring", keyring := config.keyring("mon.", key, mon=_ALL))
        await server.run_tool("install", "--mode=600", "next-keyring", "data/keyring")
        await server.run_tool("sync", "data/keyring", "data")
        (server.directory / "next-keyring").unlink()
    else:
        keyring = config.keyring(f"{server.kind}.{name}", key)
        await rekeying.set_key(admin, f"{server.kind}.{name}", key)
    await server.process.stop()
    server.write("keyring", keyring)


async def _create_store(
    server: CephServer, name: str, assignment: StorageAssignment, admin: CephUser
) -> None:
    await server.process.stop(kill=True)
    if assignment.initialized:
        path = "map"
        server.write(path, await admin.send("mon getmap"))
    else:
        path = "run/map"
        flags = ["--create", "--clobber", "--enable-all-features", "--fsid", assignment.cluster_id]
        for monitor in assignment.monitors:
            flags += ["--addv", monitor.name, config.monitor_address(monitor.address)]
        if await asyncio.to_thread(versions.has_aes256k):
            cipher = keys.cipher_of(assignment.root_secret)
            flags += [f"--auth-{use}-cipher={cipher}" for use in ("service", "preferred")]
            flags.append(f"--auth-allowed-ciphers={keys.AES},{keys.AES256K}")
        await server.run_tool("monmaptool", "--conf", "ceph.conf", *flags, path)
    secret, everything = assignment.root_secret, dict.fromkeys(("mon", "mgr", "osd", "mds"), _ALL)
    server.write(
        "keyring",
        config.keyring("mon.", keys.derive(secret, "mon."), mon=_ALL)
        + config.keyring(f"client.{config.ADMIN}", keys.derive(secret, config.ADMIN), **everything),
    )
    await server.format(name, "--monmap", path)
