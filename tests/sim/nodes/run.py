"""Run one seed of the "nodes" simulation, in which workloads run on failing nodes.

Machines crash, are partitioned and lose their agents, while the control plane changes its leader or
is down for minutes (`Leader.available` is then False). Each run checks three promises of
docs/ARCHITECTURE.md:

- No pod of a StatefulSet runs twice (I5), and no replica that writes to a host path does.
- A node stops no pod by itself unless the pod opted in to self-fencing (I7).
- A node outage of less than a minute deletes no pod that has not been replaced (I11).

The `live` methods of the leader and the machines advance them by one step. The pods whose names
start with "fenced-" are those that opted in to self-fencing.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from functools import partial

from tests.sim.nodes.leader import WORKLOADS, AssignedPod, Leader
from tests.sim.nodes.machines import Machine, duplicate_pods
from tests.sim.report import Report, as_pairs
from tests.sim.streams import Streams, Trace
from tests.sim.violations import Checker, Violation

STEP_S = 0.25
SAFETY_S, LIVENESS_S = 240.0, 60.0
"""The lengths of the phase with faults and of the recovery phase after it."""
REPLICAS = 3
FAULTS = (
    "crash",
    "crash",
    "isolate node",
    "isolate node",
    "isolate node",
    "isolate all nodes",
    "kill agent",
    "election",
    "outage",
)
"""The faults, repeated by weight.

An election leaves the cluster without a leader for up to 10 s, and an outage for more than 30 s.
"""
MUST_HAPPEN = (
    *FAULTS,
    "pod fenced",
    "fencing lease expired",
    "node lost",
    "node suspected",
    "pod started",
    "replica replaced",
)
"""The events that must occur at least once in a run of many seeds."""
PODS = REPLICAS * len(WORKLOADS) + 1
"""The number of pods that should run: all replicas, and the pod of one Job."""


def run(seed: int) -> Report:
    """Run one seed and return its report."""
    return asyncio.run(_Run(seed).go())


class _Run:
    def __init__(self, seed: int) -> None:
        self._seed, self._streams, self._trace = seed, Streams(seed), Trace()
        self._counts: Counter[str] = Counter()
        rng = self._streams["sizes"]
        names = [f"n{number}" for number in range(1, rng.choice((2, 3, 5)) + 1)]
        self._leader = Leader(seed, self._streams["leader"], self._counts)
        self._machines = [Machine(name, self._streams[name], self._counts) for name in names]
        self._pending_undos: list[tuple[float, Callable[[], None]]] = []
        self._now = 0.0
        self._running: dict[
            str, AssignedPod
        ] = {}  # as of the last step, excluding terminating pods

    async def go(self) -> Report:
        await self._leader.begin([machine.name for machine in self._machines], REPLICAS)
        violations: list[Violation] = []
        fault_at = 10.0
        while self._now < SAFETY_S + LIVENESS_S and not violations:
            self._now += STEP_S
            if fault_at <= self._now < SAFETY_S:
                self._inject_fault()
                fault_at = self._now + self._streams["faults"].uniform(0.5, 25.0)
            self._undo_due_faults()
            await self._leader.live(self._now)
            violations += self._check_deleted_pods()
            for machine in self._machines:
                machine.live(self._now, self._leader)
            violations += [
                Violation(Checker.IDENTITY, f"at {self._now} s {message}")
                for message in duplicate_pods(self._machines)
            ]
            violations += self._check_fenced_pods() + self._check_writers()
        if not violations:
            violations += self._check_all_running()
        pairs = as_pairs(violations)
        counts = dict(self._counts)
        return Report(self._seed, self._trace.digest, pairs, counts, lines=self._trace.lines)

    def _inject_fault(self) -> None:
        """Inject one random fault, and schedule its end."""
        rng = self._streams["faults"]
        fault, machine = rng.choice(FAULTS), rng.choice(self._machines)
        length_s = rng.choice((1.0, 5.0, 12.0, 20.0, 40.0)) * rng.uniform(0.5, 1.5)
        self._counts[fault] += 1
        self._trace.note(f"{self._now} {fault} {machine.name} {length_s:.2f}")
        if fault == "crash":
            machine.crash(self._now)
            self._schedule_undo(length_s, lambda: machine.start(self._now))
        elif fault == "isolate node":
            machine.linked = False
            self._schedule_undo(length_s, lambda: setattr(machine, "linked", True))
        elif fault == "kill agent" and machine.agent:
            machine.agent = False
            if machine.linked and self._leader.available:
                self._leader.closed(machine.name)
            self._schedule_undo(length_s, lambda: machine.start(self._now))
        elif fault == "isolate all nodes":
            for candidate in self._machines:
                candidate.linked = False
                self._schedule_undo(length_s, partial(setattr, candidate, "linked", True))
        elif fault in ("election", "outage") and self._leader.available:
            self._leader.available = False
            away_s = min(length_s, 10.0) if fault == "election" else 30 + 2 * length_s
            self._schedule_undo(away_s, lambda: self._leader.lead(self._now))

    def _check_fenced_pods(self) -> list[Violation]:
        """Return a violation per pod that its node stopped without an opt-in to fencing."""
        violations = []
        for machine in self._machines:
            violations += [
                Violation(Checker.DATA_PLANE, f"at {self._now} s {pod.node} stopped {pod.name}")
                for pod in machine.fenced
                if not pod.name.startswith("fenced-")
            ]
            machine.fenced.clear()
        return violations

    def _check_writers(self) -> list[Violation]:
        """Return a violation if a replica with a host path runs beside its replacement."""
        runs = (run for machine in self._machines for run in machine.runs.values())
        count = sum(run.pod.name.startswith("writer-") for run in runs)
        message = f"at {self._now} s {count} writers run instead of {REPLICAS}"
        return [Violation(Checker.IDENTITY, message)] if count > REPLICAS else []

    def _check_deleted_pods(self) -> list[Violation]:
        """Return a violation per running pod that was deleted without a replacement.

        No run is long enough for a default toleration to expire, so only two deletions are allowed:
        that of a replica whose set has enough other running pods, and that of a self-fencing pod.
        """
        violations = []
        for pod in self._running.values():
            if self._leader.should_run(pod) or pod.name.startswith("fenced-"):
                continue
            if pod.name.startswith("web-") and self._leader.running("web") >= REPLICAS:
                self._counts["replica replaced"] += 1
            else:
                violations.append(
                    Violation(Checker.HARM, f"at {self._now} s {pod.name} was deleted")
                )
        self._running = {
            uid: run.pod
            for machine in self._machines
            for uid, run in machine.runs.items()
            if self._leader.should_run(run.pod) and self._leader.was_ready(run.pod)
        }
        return violations

    def _schedule_undo(self, delay_s: float, undo: Callable[[], None]) -> None:
        self._pending_undos.append((min(self._now + delay_s, SAFETY_S), undo))

    def _undo_due_faults(self) -> None:
        due = [scheduled for scheduled in self._pending_undos if scheduled[0] <= self._now]
        self._pending_undos = [
            scheduled for scheduled in self._pending_undos if scheduled[0] > self._now
        ]
        for _, undo in due:
            undo()

    def _check_all_running(self) -> list[Violation]:
        """Check that all pods run after the faults have ended."""
        running = sum(len(machine.runs) for machine in self._machines)
        if running == PODS:
            return []
        message = f"{LIVENESS_S} s after the faults ended, {running} of {PODS} pods are running"
        return [Violation(Checker.LIVENESS, message)]
