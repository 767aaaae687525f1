"""Test how a worker's audit events reach the log, with both ends of the link in this process."""

from __future__ import annotations

import socket
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from holdfast.control.audit.log_backend import BYTES_WAITING_MAX, AuditLogBackend, AuditRetention
from holdfast.control.workers.link import WorkerLink
from holdfast.control.workers.services import WorkerDependencies, WorkerServices
from holdfast.control.workers.verbs import WorkerAuditBackend

UNUSED: Any = None
VERBS: Any = SimpleNamespace(cache=None)
EVENT = b"e" * (1 << 20)
EVENTS = 100


async def test_a_worker_drops_and_counts_events_while_the_control_process_is_frozen(
    tmp_path: Path,
) -> None:
    path = tmp_path / "audit.log"
    audit_log = AuditLogBackend(str(path), AuditRetention(bytes_max=0), time.time)
    control_link, link = WorkerLink(), WorkerLink()
    WorkerServices(
        control_link, WorkerDependencies(UNUSED, UNUSED, VERBS, UNUSED, UNUSED, audit_log)
    )
    control_link.handlers["ping"] = lambda: None
    control_end, worker_end = socket.socketpair()
    await link.connect(worker_end)
    backend = WorkerAuditBackend(link)

    for _ in range(EVENTS):
        backend.put(lambda: EVENT, 0)
    assert link.backlog_bytes <= BYTES_WAITING_MAX + 2 * len(EVENT)

    await control_link.connect(control_end)
    await link.call("ping")
    backend.put(lambda: b"last", 0)
    await link.call("ping")
    link.close()
    await control_link.wait_closed()
    audit_log.stop()
    lines = path.read_bytes().splitlines()
    assert lines[-1] == b"last"
    assert 0 < audit_log.dropped == EVENTS + 1 - len(lines)
