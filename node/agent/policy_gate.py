"""Hold back the first container of a sandbox until NetworkPolicy is in force for its address.

The leader reports over the agent's session whether any policy exists. If none does, nothing waits.
A pod may be created just after the first policy, though, so the agent needs a report that is at
least as new as the pod. It requests one while the sandbox is being created.

If policies exist, the pod waits until the leader confirms that its rules are applied, even while
the control plane is unreachable or the node's proxy is down. Otherwise the node would deny its
connections, or apply another pod's rules to them. There are two exceptions. Static pods must start
without a control plane, so they wait only briefly. On a node that has no proxy, a pod waits only
for the other nodes' proxies, and only while the leader responds.

After the cluster went back in time, the leader holds back the pods of StatefulSets in the same way.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from holdfast.api.objects.pods import mirrors
from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck, PolicyCheckResult, PolicyStatus
from holdfast.node.machine.pod import PodMachine
from holdfast.system.process import concurrency

CONFIRM_S = 10.0
"""How long a new pod waits for a leader to report whether policies exist."""
STATIC_POD_S = 10.0
"""The longest time that a static pod waits."""
PROXY_START_S = 10.0
"""How long after its start the agent assumes that the node has a proxy, without having seen one."""
RECONNECT_S = 0.1
RETRY_S = 1.0
"""The shortest interval between two checks of a pod."""
WAITING = "Waiting for NetworkPolicy to be in force"
HELD = "Waiting to start"

SendCheck = Callable[[PolicyCheck], Awaitable[PolicyCheckResult | None]]
"""Sends a check to the leader. It returns None if there is no session or no response."""


class PolicyGate:
    """Decides when the containers of a new sandbox may start."""

    def __init__(self, send: SendCheck, now: Callable[[], float]) -> None:
        self.send = send
        self._now = now
        self._started_at = now()
        self._has_seen_proxy = False
        self._policies_exist = False
        self._is_held = False
        self._revision = 0  # The store revision at which `_policies_exist` is taken to hold.
        self._confirming = asyncio.Lock()  # lets the pods that arrive together share a request

    def set_status(self, status: PolicyStatus) -> None:
        """Record whether policies exist, as the leader has just reported."""
        self._policies_exist = status.policies_exist
        self._is_held = status.holds_stateful_pods
        self._revision = max(self._revision, status.revision)

    def hold(self) -> None:
        """Ask before any pod starts, until the leader's next report, because of a rewind."""
        self._policies_exist = self._is_held = True
        self._revision = 0

    def proxy_connected(self) -> None:
        """Record that this node has a proxy, which pods must wait for even while it is down."""
        self._has_seen_proxy = True

    async def confirm(self, revision: int) -> None:
        """Wait until the leader has reported whether policies exist at `revision` or later.

        If no such report arrives within `CONFIRM_S`, the last one is assumed to be still true.
        """
        with contextlib.suppress(TimeoutError):
            if self._revision < revision:
                async with concurrency.timeout(CONFIRM_S), self._confirming:
                    while self._revision < revision:
                        await self.send(PolicyCheck(revision=revision))
                        if self._revision < revision:
                            await asyncio.sleep(RECONNECT_S)
        self._revision = max(self._revision, revision)

    async def wait(
        self, machine: PodMachine, sandbox_id: str, revision: int, report: Callable[[str], None]
    ) -> None:
        """Return once containers may start in the sandbox, or the pod no longer waits for that.

        `revision` is the pod's resourceVersion when it reached this node. `report` receives the
        reason for the wait. Its first call causes the status update from which the leader learns
        the pod's address.
        """
        await self.confirm(revision)
        if not self._policies_exist:
            return
        waiting = HELD if self._is_held else WAITING
        report(waiting)
        meta = machine.pod.metadata
        check = PolicyCheck(
            revision=revision, namespace=meta.namespace, pod=meta.name, address=machine.ip
        )
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(
                STATIC_POD_S if mirrors.is_static(machine.pod) else None
            ):
                while self._policies_exist and machine.waits_for_policies(sandbox_id):
                    sent_at = self._now()
                    check.has_proxy = (
                        self._has_seen_proxy or sent_at < self._started_at + PROXY_START_S
                    )
                    result = await self.send(check)
                    if result is None and check.has_proxy:
                        report(f"{waiting}: the node is not connected to the control plane")
                        await asyncio.sleep(RECONNECT_S)
                    elif result is not None and result.pending:
                        report(f"{waiting}: {result.pending}")
                        await asyncio.sleep(sent_at + RETRY_S - self._now())
                    else:
                        return
