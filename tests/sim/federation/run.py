"""One seed of the federation tier: Placements under partitions, leader changes and takeovers.

A user changes templates in whichever cluster believes that it coordinates, and sometimes applies
everything again, as a GitOps tool would. The checkers are:

- D: no placed object is deleted, unless the user has deleted its template or left out its cluster.
- S: no cluster scales down so far that fewer replicas are left than the template asks for.
- J: a Job starts at most once for each time that the user has asked for it.
- K: a Secret reaches no cluster that neither runs it nor may coordinate.
- F: while one cluster is cut off, the others together run all replicas.
- L: once the faults have ended, every cluster has its share of the latest templates.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import Counter
from functools import partial
from itertools import permutations
from typing import Any

from holdfast.api.features.federation import placements
from holdfast.api.objects import conditions
from holdfast.control.cache import CacheUpdate
from tests.sim.federation import clusters
from tests.sim.federation.clusters import TARGET, TEMPLATES, SimulatedFederation, SimulatedMember
from tests.sim.report import Report

NAMES = ("asia", "eu", "us", "outsider")
"""The last cluster is never selected, and may not coordinate."""
CANDIDATES = NAMES[:3]
REPLICAS = 6
ACTIONS = 40
MUST_HAPPEN = (
    "partition",
    "one-way partition",
    "leader change",
    "takeover",
    "failover",
    "scale-down",
    "cluster left out",
    "job started",
    "job replaced",
    "job deleted in its cluster",
)


def run(seed: int) -> Report:
    """Run one seed."""
    return asyncio.run(_Simulation(seed).run())


class _Simulation:
    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._federation = SimulatedFederation(NAMES, CANDIDATES, seed)
        self._rng = self._federation.rng
        self._weights = dict.fromkeys(CANDIDATES, 1)
        self._left_out: set[str] = set()
        self._image = 1
        self._requested_runs: Counter[str] = Counter()
        self._runs: Counter[str] = Counter()
        self._counts: Counter[str] = Counter()
        self._lines: list[str] = []
        self._violations: list[tuple[str, str]] = []
        for member in self._federation.members.values():
            for resource in (placements.DEPLOYMENTS, placements.JOBS, "secrets", placements.PLACED):
                member.cache.subscribe(resource, partial(self._check_updates, member))

    async def run(self) -> Report:
        federation = await self._federation.boot()
        await self._apply_all(federation[NAMES[0]])
        await federation.run(5)
        federation.is_erratic = True
        for _ in range(ACTIONS):
            await (self._inject_fault() if self._rng.random() < 0.5 else self._act_as_user())
            await federation.run(self._rng.choice((0.5, 1, 2, 5)))
        federation.cut, federation.is_erratic = set(), False
        await federation.run(10)
        coordinator = federation[federation[NAMES[0]].following[1]]
        await self._apply_all(coordinator)
        await federation.run(30)
        self._check_convergence(coordinator)
        await self._check_failover()
        self._check_convergence(coordinator)
        digest = hashlib.sha256("\n".join(self._lines).encode()).hexdigest()[:16]
        return Report(self._seed, digest, self._violations, dict(self._counts), lines=self._lines)

    def _record(self, event: str, detail: object = "") -> None:
        self._counts[event] += 1
        self._lines.append(f"{self._federation.now - clusters.START:7.1f} {event} {detail}")

    async def _inject_fault(self) -> None:
        federation, name = self._federation, self._rng.choice(CANDIDATES)
        fault = self._rng.choice((*MUST_HAPPEN[:4], "heal", "heal"))
        if fault == "partition":
            federation.isolate(name)
        elif fault == "one-way partition":
            federation.cut |= set(self._rng.sample(list(permutations(NAMES, 2)), 3))
        elif fault == "leader change":
            federation.restart(name)
        elif fault == "takeover":
            federation.take_over(name)
        else:
            federation.cut = set()
        self._record(fault, (name, sorted(federation.cut)))

    async def _act_as_user(self) -> None:
        members = self._federation.members.values()
        coordinator = self._rng.choice([m for m in members if m.following[1] == m.name] or [None])
        if coordinator is None:
            return
        action = self._rng.choice(("image", "weights", "new job", "rerun job", "clean up", "apply"))
        self._record(f"user: {action}", coordinator.name)
        jobs = coordinator.cache.list(placements.JOBS, TEMPLATES)
        if action == "image":
            self._image += 1
        elif action == "weights":
            selected = self._rng.sample(CANDIDATES, self._rng.choice((2, 3, 3)))
            self._weights = {name: self._rng.randrange(3) for name in selected}
            self._left_out |= set(CANDIDATES) - set(selected)
        elif action == "new job":
            self._requested_runs[f"job-{len(self._requested_runs)}"] = 1
        elif action == "rerun job" and jobs:
            name = self._rng.choice(jobs).key.name
            await coordinator.remove(placements.JOBS, name)
            self._requested_runs[name] += 1
            self._record("job replaced", name)
        elif action == "clean up":
            for member in members:
                for entry in member.cache.list(placements.JOBS, TARGET):
                    await member.remove(placements.JOBS, entry.key.name, TARGET)
                    self._record("job deleted in its cluster", entry.key.name)
        await self._apply_all(coordinator)

    async def _apply_all(self, coordinator: SimulatedMember) -> None:
        choices = [{"name": name, "weight": weight} for name, weight in self._weights.items()]
        await coordinator.create_template_namespace()
        await coordinator.apply(
            _labelled(clusters.deployment("web", REPLICAS, f"web:{self._image}")),
            _labelled(clusters.manifest("secrets", "key", data={"key": "c2VjcmV0"})),
            clusters.placement("web", selector={"matchLabels": {"part": "web"}}, clusters=choices),
            clusters.placement(
                "jobs",
                selector={"matchExpressions": [{"key": "part", "operator": "DoesNotExist"}]},
                clusters=[{"name": name} for name in CANDIDATES],
            ),
        )
        for name in self._requested_runs:
            if coordinator.find(placements.JOBS, name, TEMPLATES) is None:
                await coordinator.apply(clusters.job(name))

    def _check_updates(self, member: SimulatedMember, updates: list[CacheUpdate]) -> None:
        for _, old, new, _ in updates:
            entry = new or old
            assert entry is not None
            resource, namespace, name = entry.key
            if member.name not in CANDIDATES:
                self._violations.append(("K", f"{member.name} has {resource} {name}"))
            if namespace != TARGET:
                continue
            if resource == placements.JOBS:
                if old is None:
                    self._check_job_start(member, name)
                continue
            if new is None:
                self._record("cluster left out", (member.name, name))
                if member.name not in self._left_out:
                    self._violations.append(("D", f"{member.name} deleted {resource} {name}"))
            if resource == placements.DEPLOYMENTS and old is not None:
                change = (new.message.spec.replicas if new else 0) - old.message.spec.replicas
                self._check_scaling(member, change)

    def _check_job_start(self, member: SimulatedMember, name: str) -> None:
        self._runs[name] += 1
        self._record("job started", (member.name, name))
        if self._runs[name] > self._requested_runs[name]:
            self._violations.append(("J", f"{name} started again, in {member.name}"))

    def _check_scaling(self, member: SimulatedMember, change: int) -> None:
        replicas = self._federation.replicas()
        if change > 0 and sum(replicas.values()) > REPLICAS:
            self._record("failover", replicas)
        elif change < 0:
            self._record("scale-down", replicas)
            if sum(replicas.values()) < REPLICAS:
                self._violations.append(("S", f"{member.name} scaled down to {replicas}"))

    async def _check_failover(self) -> None:
        """Cut off the cluster with the most replicas for a while."""
        federation = self._federation
        before = federation.replicas()
        lost = max(self._weights, key=lambda name: before.get(name, 0))
        federation.isolate(lost)
        await federation.run(clusters.GRACE_S + 2)
        replicas = federation.replicas()
        if sum(replicas.get(name, 0) for name in self._weights if name != lost) != REPLICAS:
            self._violations.append(("F", f"without {lost}, the clusters run {replicas}"))
        federation.cut = set()
        await federation.run(10)

    def _check_convergence(self, coordinator: SimulatedMember) -> None:
        seed = placements.placed_name(placements.DEPLOYMENTS, TEMPLATES, "web")
        shares = placements.divide(REPLICAS, self._weights, seed)
        for name, share in shares.items():
            actual = self._federation.replicas().get(name), self._federation.images().get(name)
            if actual != (share, f"web:{self._image}"):
                self._violations.append(("L", f"{name} has {actual}, and the shares are {shares}"))
        status = coordinator.find(placements.RESOURCE, "web", TEMPLATES).status
        if not conditions.is_true(status.conditions, placements.READY):
            self._violations.append(("L", f"the Placement is not ready: {status.unready}"))
        for name in self._requested_runs:
            if not self._runs[name]:
                self._violations.append(("L", f"{name} never started"))


def _labelled(tree: dict[str, Any]) -> dict[str, Any]:
    tree["metadata"]["labels"] = {"part": "web"}
    return tree
