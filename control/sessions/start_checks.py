"""Answers the checks with which node agents ask whether a pod may start."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.control.features.dependencies.admission import restarts

if TYPE_CHECKING:
    from collections.abc import Callable

    from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
    from holdfast.control.cache import Cache
    from holdfast.control.sessions.session import NodeSession, PolicyChecker

REPORT_S = 3.0
"""How long an agent that has just connected may take to correct the statuses of its pods."""


@dataclass(frozen=True, slots=True)
class StartChecks:
    """Answers the checks of dependencies, and passes on those of NetworkPolicy."""

    cache: Cache
    session_of: Callable[[str], NodeSession | None]
    check_policies: PolicyChecker

    async def check(self, node: str, check: PolicyCheck) -> str:
        """Return what a pod waits for, or "". A node learns only about its own pods (I9)."""
        if not check.dependencies:
            return await self.check_policies(node, check)
        entry = self.cache.get("pods", check.namespace, check.pod)
        if entry is None or entry.message.spec.nodeName != node:
            return ""
        return ", ".join(map(str, restarts.awaited(self.cache, entry.message, self._has_reported)))

    def _has_reported(self, node: str) -> bool:
        session, now = self.session_of(node), asyncio.get_running_loop().time()
        return session is not None and session.opened_at + REPORT_S <= now
