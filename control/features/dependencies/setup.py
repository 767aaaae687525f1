"""Tells the agent of a restarted node which dependencies its pods still wait for."""

from __future__ import annotations

import asyncio

from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
from holdfast.control.cluster.manager import (
    ControlManager,
)
from holdfast.control.features.dependencies import restarts

REPORT_S = 3.0
"""How long an agent that has just connected may take to correct the statuses of its pods."""


def register(manager: ControlManager) -> None:
    """Add the check of a pod's dependencies. A node learns only about its own pods (I9)."""

    def has_reported(node: str) -> bool:
        session, now = manager.sessions.get(node), asyncio.get_running_loop().time()
        return session is not None and session.opened_at + REPORT_S <= now

    async def check_start(node: str, check: PolicyCheck) -> str:
        entry = manager.cache.get("pods", check.namespace, check.pod)
        if not check.dependencies or entry is None or entry.message.spec.nodeName != node:
            return ""
        return ", ".join(map(str, restarts.awaited(manager.cache, entry.message, has_reported)))

    manager.hooks.start_checks.append(check_start)
