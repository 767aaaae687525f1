"""Run the rounds of probes that `reachability` plans, and measure each path's MTU.

A round probes each peer twice. Its kernel answers one probe, even while its proxy is stopped. Its
proxy answers the other, and thereby learns that this direction works.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack

from holdfast.netproxy.routes import echo, probes
from holdfast.netproxy.routes.paths import PathPlan, PeerPath, PodPath
from holdfast.netproxy.routes.reachability import PEERS_PER_ROUND, PodReachability
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait, wait_for_event

QUICK_ROUND = 0.2
"""The duration of a round while a new path is untested, as a fraction of the usual one."""
MTU_INTERVAL_S = 600.0


class PathProber:
    """Probes the paths of one node. `ceiling` returns the MTU of the device that a path uses."""

    def __init__(self, reachability: PodReachability, ceiling: Callable[[PeerPath], int]) -> None:
        self.echo = echo.EchoSocket(self._respond, lambda address: address in self._names)
        self.mtus: dict[str, int] = {}
        """The MTU of each peer's path, if it is lower than that of the device."""
        self._reachability = reachability
        self._ceiling = ceiling
        self._plan = PathPlan()
        self._node_ip = ""
        self._names: dict[str, str] = {}  # By router address.
        self._received_at: dict[str, float] = {}
        self._mtu_due_at: dict[str, float] = {}
        self._mtu_tasks = TaskSet()
        self._wake = asyncio.Event()

    def set_plan(self, plan: PathPlan, node_ip: str) -> None:
        """Take over the paths that the kernel now has."""
        for name, before in self._plan.peers.items():
            if name not in plan.peers or plan.peers[name].routes != before.routes:
                self.remeasure(name)
                self.mtus.pop(name, None)
                self._received_at.pop(name, None)
        self._plan, self._node_ip = plan, node_ip
        self._names = {hop: name for name, path in plan.peers.items() for _, hop in path.probes}
        if self._reachability.has_untested_paths:
            self._wake.set()

    def adopt_mtus(self, plan: PathPlan, by_destination: Mapping[str, int]) -> None:
        """Keep the MTUs that an earlier process gave the routes, until they are measured again."""
        self.mtus = {
            name: by_destination[route.destination]
            for name, path in plan.peers.items()
            for route in path.routes[:1]
            if route.destination in by_destination
        }

    def remeasure(self, name: str) -> None:
        """Measure a peer's MTU again at its next probe."""
        self._mtu_due_at.pop(name, None)

    def received_at(self, name: str) -> float:
        """Return when a probe last arrived from a peer, on the monotonic clock."""
        return self._received_at.get(name, -math.inf)

    async def run(self, after_round: Callable[[], None], interval_s: float) -> None:
        """Probe until cancelled."""
        notices, self._wake = probes.PathNotices(), asyncio.Event()
        try:
            while True:
                notices.listen(self._node_ip if self._plan.peers else "")
                sources = (path.probes[0][0] for path in self._plan.peers.values() if path.probes)
                self.echo.listen(next(sources, ""))
                await self._round(notices, interval_s)
                for sender, off_link in dict(notices.receive()).items():
                    self._reachability.receive_notice(sender, off_link)
                    if self._reachability.reaches(sender):
                        notices.acknowledge(sender)
                for sender in notices.acknowledged_by:
                    self._reachability.receive_acknowledgement(sender)
                after_round()
        finally:
            notices.listen("")
            self.echo.listen("")
            await cancel_and_wait(*self._mtu_tasks)

    async def _round(self, notices: probes.PathNotices, interval_s: float) -> None:
        reachability = self._reachability
        peers, quick_s = reachability.next_round(), interval_s * QUICK_ROUND
        self._wake.clear()
        with ExitStack() as stack:
            sockets = {
                name: [stack.enter_context(probes.send_probe(*ends)) for ends in path.probes]
                for name, path in peers.items()
            }
            asked = (self._ask(name, path, quick_s) for name, path in peers.items())
            echoes, _ = await asyncio.gather(asyncio.gather(*asked), asyncio.sleep(quick_s))
            if not reachability.has_untested_paths:
                await wait_for_event(self._wake, interval_s - quick_s)
            weight = QUICK_ROUND if reachability.has_untested_paths else 1.0
            for (name, path), echoed in zip(peers.items(), echoes, strict=True):
                first, *others = map(probes.was_answered, sockets[name])
                answered = (first or echoed) and all(others)
                reachability.record(name, path, answered, weight)
                if not answered and path.kind is not PodPath.WIREGUARD:
                    notices.send(path.address, reachability.needs_tunnel(name))

    async def _ask(self, name: str, path: PeerPath, timeout_s: float) -> bool:
        """Return whether the peer's proxy answers, and if so measure the MTU when that is due."""
        if not await self.echo.ask(path.probes[0][1], timeout_s=timeout_s):
            return False
        is_due = self._mtu_due_at.get(name, 0.0) <= time.monotonic()
        if is_due and len(self._mtu_tasks) < PEERS_PER_ROUND:
            self._mtu_tasks.spawn(self.measure_mtu(name, path, 2 * timeout_s))
        return True

    async def measure_mtu(
        self, name: str, path: PeerPath, timeout_s: float = echo.TIMEOUT_S
    ) -> int:
        """Measure, record and return a path's MTU. The result is 0 if it cannot be measured."""
        self._mtu_due_at[name] = time.monotonic() + MTU_INTERVAL_S
        ceiling = max(self._ceiling(path), echo.MTU_MIN)
        mtu = await self.echo.find_mtu(path.probes[0][1], ceiling, timeout_s)
        if not mtu or self._plan.peers.get(name) != path:
            self.remeasure(name)
        elif mtu == ceiling:
            self.mtus.pop(name, None)
        elif mtu != self.mtus.get(name):
            self.mtus[name] = mtu
            self._wake.set()
        return mtu

    def _respond(self, sender: str, _body: bytes) -> bytes | None:
        if (name := self._names.get(sender)) is None:
            return None
        self._received_at[name] = time.monotonic()
        return b""
