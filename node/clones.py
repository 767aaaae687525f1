"""What the agent does about clones: it records its machine, and on a clone it only reports.

`api.local.machine_identity` recognizes them. A clone opens no session and renews no certificate,
because either would displace the original.
"""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import structlog

from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.local import machine_identity
from holdfast.api.rpc.v1.sessions_pb2 import CloneReport, CloneReportReply
from holdfast.api.tls import credentials
from holdfast.runtime.cri import CriRuntime
from holdfast.runtime.interface import LABEL_DATA, ContainerRuntimeError
from holdfast.system.network import host_addresses, ip_families
from holdfast.system.process import ready

RECORD_EVERY_S = 30.0
CALL_S = 10.0
_REPORT = "/holdfast.api.rpc.v1.Sessions/ReportClone"

log = structlog.get_logger()


async def wait_while_clone(directory: Path, credentials_dir: Path, socket: Path) -> None:
    """Return once this machine may act as the node. `socket` is that of the runtime."""
    if not machine_identity.is_clone(directory):
        return
    log.error(machine_identity.EXPLANATION)
    ready.announce()
    while machine_identity.is_clone(directory):
        with contextlib.suppress(ContainerRuntimeError):
            await _stop_pods(directory, socket)
        with contextlib.suppress(ApiError):
            leads = await _report(credentials_dir)
            if leads and not machine_identity.is_rejected(directory):
                machine_identity.forget(directory)  # The cluster has moved along with the node.
                return
        await asyncio.sleep(machine_identity.CHECK_S)


async def record_forever(directory: Path, address: str, admitted: asyncio.Event) -> None:
    """Record that this machine is the node, from when the leader has admitted it."""
    await admitted.wait()
    while True:
        try:
            identity = machine_identity.observe(address)
            await asyncio.to_thread(machine_identity.save, directory, identity)
        except OSError as error:
            log.warning("the machine's identity was not saved", why=str(error))
        await asyncio.sleep(RECORD_EVERY_S)


def record_rejection(directory: Path, address: str) -> None:
    """Record that the node is alive elsewhere, which stops all of its programs here."""
    machine_identity.save(directory, machine_identity.observe(address)._replace(is_rejected=True))


async def _report(credentials_dir: Path) -> bool:
    """Report to the leader, and return whether that runs on this machine. Raises ApiError."""
    async with Client.connect(credentials.load(credentials_dir)) as client:
        own = host_addresses.source_address(ip_families.host_of(client.address))
        report = CloneReport(address=own)
        await client.unary(_REPORT, report, CloneReportReply.FromString, timeout_s=CALL_S)
        return host_addresses.is_local(ip_families.host_of(client.address))


async def _stop_pods(directory: Path, socket: Path) -> None:
    """Stop what started before the machine was recognized. The pods' files stay."""
    runtime = CriRuntime(socket)
    try:
        for sandbox in await runtime.list_sandboxes():
            if sandbox.ready and sandbox.labels.get(LABEL_DATA) == str(directory):
                await runtime.stop_sandbox(sandbox.id)
    finally:
        await runtime.close()
