"""Run one member of a benchmark's store, with no API server.

    python -m bench.members.member FOLDER ID

FOLDER/group.json specifies the engine ("raft" or an etcd:// URL), the cluster ID and every member's
address. The member's data is in FOLDER/ID. The process exits on an engine failure, on a signal, or
when its parent dies.
"""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import Mapping
from pathlib import Path
from secrets import randbelow
from typing import Any

import structlog
import uvloop

from bench.members import service, tls
from holdfast.api import identity
from holdfast.api.tls import certificates
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.server import GrpcServer
from holdfast.control.main import SWITCH_INTERVAL_S
from holdfast.control.raft.wire.transport import GrpcRaftTransport
from holdfast.control.store.etcd.engine import EtcdEngine
from holdfast.control.store.etcd.target import parse
from holdfast.control.store.raft_engine import RaftEngine, RaftEngineOptions
from holdfast.system.process.gc_scheduler import GcScheduler

GROUP = "group.json"


class StaticPeerTransport(GrpcRaftTransport):
    """A Raft transport that is told the initial members' addresses, as the store has none."""

    founders: Mapping[int, str] = {}
    """The address of each initial member, by ID."""

    def peers(self, addresses: Mapping[int, str]) -> None:
        """Set the peers' addresses, taking missing ones from `founders`."""
        super().peers({m: address or self.founders.get(m, "") for m, address in addresses.items()})


def raft(folder: Path, group: dict[str, Any], member: int) -> tuple[RaftEngine, ServiceHandler]:
    """Return a Raft engine and the gRPC handler of its transport."""
    addresses = {int(member_id): address for member_id, address in group["members"].items()}
    tls_context = tls.client_context(folder, tls.member_name(member))
    transport = StaticPeerTransport(addresses[member], lambda: tls_context, _identify)
    transport.founders = addresses
    options = RaftEngineOptions(member, tuple(addresses))
    member_dir = folder / str(member)
    engine = RaftEngine(
        member_dir, randbelow, cluster_id=group["cluster"], options=options, transport=transport
    )
    return engine, transport.handler()


async def _identify(context: Any) -> int:
    """Return the member ID in the calling peer's client certificate."""
    [pem] = context.auth_context()["x509_pem_cert"]
    return int(certificates.from_pem(pem).identity.name.removeprefix(identity.MEMBER_PREFIX), 16)


async def run(folder: Path, member: int) -> None:
    """Serve until SIGTERM or until the engine fails."""
    group = json.loads((folder / GROUP).read_text())
    address = group["members"][str(member)]
    server = GrpcServer()
    engine: RaftEngine | EtcdEngine
    if group["engine"] == "raft":
        engine, peers = raft(folder, group, member)
        server.add_services([peers])
    else:
        engine = EtcdEngine(
            parse(group["engine"]), new_cluster_id=group["cluster"], name=str(member),
            endpoints=[address],
        )  # fmt: skip
    server.add_services([service.handler(engine)])
    stop = asyncio.Event()  # set by SIGTERM; waited for below
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    gc_scheduler = GcScheduler()
    await engine.start()
    gc_scheduler.finish_startup()
    gc_task = asyncio.create_task(gc_scheduler.run())
    await server.listen(address, tls.server_context(folder))
    failure_task = asyncio.create_task(engine.until_failed())
    failure_task.add_done_callback(lambda _: stop.set())
    await stop.wait()
    gc_task.cancel()
    await server.stop()
    await engine.stop()
    if not failure_task.cancel():
        await failure_task


def main() -> None:
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    uvloop.run(run(Path(sys.argv[1]), int(sys.argv[2])))


if __name__ == "__main__":
    main()
