"""The loop in which a control node or node agent reports its machine, and gets its requests.

The same call shows that a control node is alive and measures its clock, without a write.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport, MachineReportReply

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.features.machines.host import HostObserver

SERVICE = "holdfast.api.rpc.v1.Machines"
INTERVAL_MIN_S = 3.0
TIMEOUT_S = 5.0

log = structlog.get_logger()


async def send_report(client: Client, report: MachineReport) -> MachineReportReply:
    """Send a report to the leader. Raises ApiError."""
    reply: MachineReportReply = await client.unary(
        f"/{SERVICE}/Report", report, MachineReportReply.FromString, timeout_s=TIMEOUT_S
    )
    return reply


async def report_forever(
    host: HostObserver,
    send: Callable[[MachineReport], Awaitable[MachineReportReply]],
    clock: Callable[[], float] = time.time,
) -> None:
    """Report at the interval that the leader sets, until cancelled."""
    offset_s, term, interval_s, last_error = 0.0, 0, INTERVAL_MIN_S, ""
    while True:
        try:
            report = await asyncio.to_thread(host.observe)
            report.clock_offset_s, report.clock_term = offset_s, term
            sent_at = clock()
            reply = await send(report)
            offset_s = certain_offset_s(sent_at, reply.clock_s, clock())
            term, interval_s = reply.term, reply.interval_s
            if reply.request.id and report.host.managed:
                await asyncio.to_thread(host.spool.submit, reply.request)
        except ApiError as error:
            log.debug("machine not reported", why=error.message)
        except (OSError, UnicodeError) as error:  # A file name may not be UTF-8.
            if str(error) != last_error:
                log.warning("cannot use the machine's files", why=str(error))
            last_error = str(error)
        await asyncio.sleep(interval_s)


def certain_offset_s(sent_at: float, remote_at: float, received_at: float) -> float:
    """Return how far the local clock is at least ahead, so that a slow call shows no offset."""
    return max(sent_at - remote_at, 0.0) + min(received_at - remote_at, 0.0)
