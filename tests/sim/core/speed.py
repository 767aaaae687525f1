"""Compare the speed of the current Raft core with that of the release in `cores`.

    python -m tests.sim.core.speed

Three members run with the production settings on a simulated clock, network and disk. Failovers
are measured in simulated time, from the fault until a new leader has applied an entry of its term.
Both cores get the same election timeouts. Commits and reads are measured in CPU time, which
includes this module's share.
"""

from __future__ import annotations

import gc
import random
import statistics
import sys
import time
from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from itertools import count

from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    ConfState,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.node import RaftConfig, RaftRole, RawNode
from holdfast.control.raft.shell.interfaces import DriverConfig, RaftTuning
from holdfast.control.raft.shell.settings import build_config
from holdfast.control.raft.shell.timers import EARLY_CAMPAIGNS_MAX
from holdfast.control.raft.storage import MemoryStorage
from tests.sim.core.cores import RELEASE, released_node

Core = Callable[[RaftConfig], RawNode]
CORES: dict[str, Core] = {"current": RawNode, RELEASE: released_node}
FAULTS = ("power cut", "process exit", "deaf leader", "transfer")
MEMBERS = (1, 2, 3)
TUNING = RaftTuning()
NETWORK_S = 0.0005
DISK_S = 0.002


class TimedGroup:
    """A group that member 1 leads, and a queue of events by simulated time."""

    def __init__(self, core: Core, seed: int) -> None:
        self.now = 0.0
        self.deaf: set[int] = set()
        self.down: set[int] = set()
        self.nodes: dict[int, RawNode] = {}
        self._seed = seed
        self._events: list[tuple[float, int, int, Callable[..., None], tuple[object, ...]]] = []
        self._order = count()
        self._logs = {member: MemoryStorage() for member in MEMBERS}
        for member, log in self._logs.items():
            log.apply_snapshot(RaftSnapshot(conf_state=ConfState(MEMBERS)))
            setup = DriverConfig(member, lambda limit, each=member: self._draw(each, limit))
            self.nodes[member] = core(build_config(setup, log, 0))
        self.after(0, 1, self.nodes[1].campaign)
        self.settle()

    def _draw(self, member: int, limit: int) -> int:
        """Return a number that does not depend on how often a core asks."""
        term = self.nodes[member].raft.term if member in self.nodes else 0
        return random.Random(f"{self._seed}/{member}/{term}").randrange(limit)

    def after(
        self, delay_s: float, member: int, action: Callable[..., None], *args: object
    ) -> None:
        """Schedule an action of a member."""
        heappush(self._events, (self.now + delay_s, next(self._order), member, action, args))

    def run_until(self, is_done: Callable[[], bool]) -> None:
        """Perform events, and route the member's output after each."""
        while not is_done():
            self.now, _, member, action, args = heappop(self._events)
            if member not in self.down:
                action(*args)
                node = self.nodes[member]
                while node.has_ready():
                    self._route(member, node.ready().messages)

    def settle(self) -> None:
        """Perform all events. The members must not be ticking."""
        self.run_until(lambda: not self._events)

    def tick(self, member: int) -> None:
        """Tick a member, now and from now on."""
        self.nodes[member].tick()
        self.after(TUNING.tick_s, member, self.tick, member)

    def _route(self, member: int, messages: Sequence[RaftMessage]) -> None:
        for message in messages:
            if message.to == LOCAL_APPEND:
                self.after(DISK_S, member, self._write, member, message)
            elif message.to == LOCAL_APPLY:
                self.after(0, member, self._route, member, message.responses)
            elif message.to == member:
                self.nodes[member].step(message)
            elif message.to not in self.deaf:
                self.after(NETWORK_S, message.to, self.nodes[message.to].step, message)

    def _write(self, member: int, request: RaftMessage) -> None:
        self._logs[member].append(request.entries)
        self._route(member, request.responses)


def failover_s(core: Core, fault: str, seed: int) -> float:
    """Return the simulated time from a fault of the leader until another member leads."""
    group, rng = TimedGroup(core, seed), random.Random(seed)
    group.now = 1.0
    for member in MEMBERS:
        group.after(rng.random() * TUNING.tick_s, member, group.tick, member)
    fault_at = group.now + 0.1 + rng.random() * TUNING.tick_s * TUNING.election_ticks
    group.run_until(lambda: group.now >= fault_at)
    if fault == "transfer":
        group.after(0, 1, group.nodes[1].transfer_leader, 2)
    elif fault == "deaf leader":
        group.deaf.add(1)
    else:
        group.down.add(1)
    for member in (2, 3) if fault == "process exit" else ():
        group.after(NETWORK_S, member, group.nodes[member].forget_leader)
        delay_s = NETWORK_S
        for _ in range(EARLY_CAMPAIGNS_MAX):
            delay_s += rng.random() * TUNING.early_election_delay_s
            group.after(delay_s, member, _campaign_early, group.nodes[member])
    group.run_until(lambda: _leads(group.nodes[2]) or _leads(group.nodes[3]))
    return group.now - fault_at


def _campaign_early(node: RawNode) -> None:
    if not node.raft.leader and node.raft.role is not RaftRole.CANDIDATE:
        node.campaign()


def _leads(node: RawNode) -> bool:
    raft = node.raft
    return raft.role is RaftRole.LEADER and raft.log.term(raft.log.applied) == raft.term


def _propose(node: RawNode) -> None:
    node.propose(bytes(256))


def _read(node: RawNode) -> None:
    node.read_index(b"read")


LOADS = {"commit": (_propose, 1), "commit, 8 at a time": (_propose, 8), "read": (_read, 1)}


def cpu_s(core: Core, load: str, operations: int = 40) -> float:
    """Return the CPU time that all three members spend on one operation."""
    group, (operation, concurrency) = TimedGroup(core, 0), LOADS[load]
    started_at = time.process_time()
    for _ in range(operations // concurrency):
        for _ in range(concurrency):
            group.after(0, 1, operation, group.nodes[1])
        group.settle()
    return (time.process_time() - started_at) / operations


def main() -> None:
    """Print a line for each load and each fault."""
    gc.disable()
    for load in LOADS:
        rounds = [[cpu_s(core, load) for core in CORES.values()] for _ in range(40)]
        _report(load, [min(times) * 1e6 for times in zip(*rounds, strict=True)], "µs of CPU")
    for fault in FAULTS:
        runs = [[failover_s(core, fault, seed) for seed in range(100)] for core in CORES.values()]
        _report(f"{fault}, mean", [statistics.mean(times) * 1e3 for times in runs], "ms")
        _report(f"{fault}, worst", [max(times) * 1e3 for times in runs], "ms")


def _report(name: str, values: Sequence[float], unit: str) -> None:
    columns = "".join(f"{core} {value:8.1f}   " for core, value in zip(CORES, values, strict=True))
    sys.stdout.write(f"{name:22}{columns}{unit}\n")


if __name__ == "__main__":
    main()
