"""Reads Ceph's state, and sends the commands that `steps` derives from it.

Every node with a monitor observes. The leader chooses one of them to act.
"""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any

import structlog

from holdfast.storaged.commands import EngineError
from holdfast.storaged.pool import steps
from holdfast.storaged.pool.state import SLOW_PING, CephState
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
    from holdfast.storaged.ceph.user import CephUser

MANAGER_S = 3.0
"""How long to wait for the manager, which may have died without the monitors knowing yet."""

log = structlog.get_logger()


async def observe(admin: CephUser, assignment: StorageAssignment) -> CephState:
    """Return the pool's state. Raises EngineError if the monitors have no quorum."""
    status, monitors, osds = [await admin.query(n) for n in ("status", "mon dump", "osd dump")]
    state = CephState(status, monitors, osds, await admin.query("df", detail="detail"))
    if state.status["mgrmap"]["available"]:
        with contextlib.suppress(EngineError, TimeoutError):
            async with concurrency.timeout(MANAGER_S):
                await _ask_manager(admin, assignment, state)
    return state


async def _ask_manager(admin: CephUser, assignment: StorageAssignment, state: CephState) -> None:
    state.osd_usage = {row["id"]: row for row in (await admin.query("osd df"))["nodes"]}
    osds = state.osds
    running: dict[str, list[str]] = {disk.disk.node: [] for disk in assignment.disks}
    for disk in assignment.disks:
        if (osd := osds.get(disk.uid)) and osd["up"]:
            running[disk.disk.node].append(str(osd["osd"]))
        if osd and disk.removing and state.is_clean:
            answer = await admin.query("osd safe-to-destroy", ids=[str(osd["osd"])])
            state.drained.update(answer["safe_to_destroy"])
    is_moving = state.osd_map["pg_temp"]  # Two copies may then be on one node.
    for node, numbers in running.items():
        with contextlib.suppress(EngineError):
            if numbers and (is_moving or not state.is_clean):
                await admin.send("osd ok-to-stop", ids=numbers)
            state.ok_to_stop.add(node)
    if SLOW_PING in state.status["health"]["checks"]:
        state.osd_stats = await _heartbeat_times(admin)


async def _heartbeat_times(admin: CephUser) -> list[Any]:
    """Return rows like those of `pg dump osds`, from which newer releases omit these times."""
    rows: list[Any] = (await admin.query("pg dump", dumpcontents=["osds"]))["osd_stats"]
    if any("network_ping_times" in row for row in rows):
        return rows
    # The OSDs have this command too, but print their maximum as the minimum.
    links = json.loads(await admin.ask_manager("dump_osd_network", value=0))["entries"]
    return [
        {
            "osd": link["from osd"],
            "network_ping_times": [{"osd": link["to osd"], "interfaces": [link]}],
        }
        for link in links
    ]


async def act(admin: CephUser, assignment: StorageAssignment, state: CephState) -> None:
    """Send the commands that are due. The next round repeats those that fail."""
    for command in steps.next_commands(state, assignment):
        try:
            await admin.send(command.prefix, command.data, **command.arguments)
            log.info("changed the pool", command=command.prefix, arguments=command.arguments)
        except EngineError as error:
            log.warning("cannot change the pool", command=command.prefix, why=str(error))
