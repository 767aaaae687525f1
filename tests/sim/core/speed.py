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
from functools import partial
from heapq import heappop, heappush
from itertools import count
from typing import Any

from holdfast.control.raft.core import effects
from holdfast.control.raft.core.raft import Raft
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import ConfState, RaftMessage, RaftSnapshot
from holdfast.control.raft.shell.interfaces import RaftTuning
from holdfast.control.raft.shell.timers import EARLY_CAMPAIGNS_MAX
from holdfast.control.raft.storage import MemoryStorage
from tests.sim.core.cores import RELEASE, released

FAULTS = ("power cut", "process exit", "deaf leader", "transfer")
MEMBERS = (1, 2, 3)
TUNING = RaftTuning()
NETWORK_S = 0.0005
DISK_S = 0.002


class TimedGroup:
    """A group that member 1 leads, and a queue of events by simulated time."""

    _new_node: Callable[..., Any] = Raft
    _effects: Any = effects

    def __init__(self, seed: int) -> None:
        self.now = 0.0
        self.deaf: set[int] = set()
        self.down: set[int] = set()
        self.nodes: dict[int, Any] = {}
        self._seed = seed
        self._events: list[tuple[float, int, int, Callable[..., None], tuple[object, ...]]] = []
        self._order = count()
        self._logs = {member: MemoryStorage() for member in MEMBERS}
        for member, log in self._logs.items():
            log.apply_snapshot(RaftSnapshot(conf_state=ConfState(MEMBERS)))
            self.nodes[member] = self._new_node(member, log, 0, TUNING, partial(self._draw, member))
        self.after(0, 1, self.nodes[1].campaign)
        self.settle()

    def _draw(self, member: int, limit: int) -> int:
        """Return a number that does not depend on how often a core asks."""
        term = self.nodes[member].term if member in self.nodes else 0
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
                self._drain(member)

    def settle(self) -> None:
        """Perform all events. The members must not be ticking."""
        self.run_until(lambda: not self._events)

    def tick(self, member: int) -> None:
        """Tick a member, now and from now on."""
        self.nodes[member].tick()
        self.after(TUNING.tick_s, member, self.tick, member)

    def _drain(self, member: int) -> None:
        node = self.nodes[member]
        while node.has_effects():
            for effect in node.take_effects():
                if isinstance(effect, self._effects.RaftMessage):
                    self._send(effect)
                elif isinstance(effect, self._effects.WriteLog):
                    self.after(DISK_S, member, self._write, member, effect)
                elif isinstance(effect, self._effects.ApplyEntries):
                    self.after(0, member, node.on_applied, effect.entries[-1].index)

    def _send(self, message: RaftMessage) -> None:
        if message.to not in self.deaf:
            self.after(NETWORK_S, message.to, self.nodes[message.to].receive, message)

    def _write(self, member: int, write: effects.WriteLog) -> None:
        self._logs[member].append(write.entries)
        for reply in write.replies:
            self._send(reply)
        if write.number:
            self.nodes[member].on_written(write.number)


class ReleasedGroup(TimedGroup):
    """A group of the release's nodes, whose effects have that release's classes."""

    def __init__(self, seed: int) -> None:
        self._new_node, self._effects = released("core.raft").Raft, released("core.effects")
        super().__init__(seed)


Core = type[TimedGroup]
CORES: dict[str, Core] = {"current": TimedGroup, RELEASE: ReleasedGroup}


def failover_s(core: Core, fault: str, seed: int) -> float:
    """Return the simulated time from a fault of the leader until another member leads."""
    group, rng = core(seed), random.Random(seed)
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
            group.after(delay_s, member, _campaign_early, group, member)
    group.run_until(lambda: _leads(group.nodes[2]) or _leads(group.nodes[3]))
    return group.now - fault_at


def _campaign_early(group: TimedGroup, member: int) -> None:
    raft = group.nodes[member]
    if not raft.leader and raft.role != RaftRole.CANDIDATE:
        group.nodes[member].campaign()


def _leads(raft: Raft) -> bool:
    return raft.role == RaftRole.LEADER and raft.log.term(raft.log.applied) == raft.term


def _propose(node: Raft) -> None:
    node.propose(bytes(256))


def _read(node: Raft) -> None:
    node.read_index(b"read")


LOADS = {"commit": (_propose, 1), "commit, 8 at a time": (_propose, 8), "read": (_read, 1)}


def cpu_s(core: Core, load: str, operations: int = 40) -> float:
    """Return the CPU time that all three members spend on one operation."""
    group, (operation, concurrency) = core(0), LOADS[load]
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
