"""A cluster with the real registry, scheduler and node pools, and a cloud, on virtual time.

The cloud checks the promises at each call. Run seeds with
`python -m tests.features.nodepools.simulation FIRST LAST`.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import re
import sys
import traceback
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import numpy as np
import structlog

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.nodepools.pools import CLAIMS, POOLS
from holdfast.api.objects import cost, readiness, taints
from holdfast.control.access.join_tokens import JoinTokens
from holdfast.control.cache import Cache
from holdfast.control.features.nodepools.autoscaler import NodeAutoscaler
from holdfast.control.features.nodepools.providers import (
    MachineProviderError,
    MachineProviderTimeoutError,
)
from holdfast.control.features.nodepools.provisioner import NodePoolDependencies
from holdfast.control.registry import IdGenerator, Registry
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.control.store.commands import Commit, CommitResult
from holdfast.control.store.engine import NotLeaderError, UnknownOutcomeError
from holdfast.system.process.concurrency import cancel_and_wait
from tests.integration.gateway.haproxy.harness import certificate
from tests.sim.whole.loop import SimLoop
from tests.support.objects import pod
from tests.support.world import MemoryEngine, World

TIMEOUT_S = 10
SETTLE_S = 60
FAULTS = (
    "error",
    "error after the effect",
    "timeout",
    "late effect",
    "very late effect",
    "no effect",
)
OWNER = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "controller": True}


def pool_manifest(name: str = "small", **spec: Any) -> dict[str, Any]:
    usual = {
        "maxSize": 3,
        "price": "1$/h",
        "allocatable": {"cpu": "2", "memory": "4Gi"},
        "provider": {
            "command": {"name": "cloud"},
            "timeoutSeconds": TIMEOUT_S,
            "settleSeconds": SETTLE_S,
        },
        "idleSeconds": 20,
        "notReadySeconds": 60,
        "joinTimeoutSeconds": 60,
    }
    return {"metadata": {"name": name}, "spec": usual | spec}


@cache
def _ca_pem() -> bytes:
    return certificate("ca", "ca")["chain_pem"]


class TermEngine(MemoryEngine):
    """Rejects a former leader's commits, and loses the answers to a share of the others."""

    def __init__(self, rng: random.Random) -> None:
        super().__init__()
        self.term, self.loss_rate, self._rng = 0, 0.0, rng
        self.row, self.rows = self.state.row, self.state.rows

    async def commit(self, commit: Commit) -> CommitResult:
        if not commit.term:
            return await super().commit(commit)
        await asyncio.sleep(self._rng.random() * self.loss_rate * 10)
        if commit.term != self.term:
            raise NotLeaderError("the term is over")
        result = await super().commit(replace(commit, term=0))
        if self._rng.random() < self.loss_rate:
            raise UnknownOutcomeError("the answer was lost")
        return result


@dataclass
class CloudMachine:
    owner: str
    has_data: bool = False
    is_dead: bool = False


class PoolCluster(World):
    """It has one node that takes no pods. It is also the pools' provider and Event recorder."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.engine = TermEngine(self.rng)
        self.cache = Cache(self.engine)
        self.registry = Registry(self.engine, self.cache, self.clock, IdGenerator(self.rng))
        self.tokens = JoinTokens(self.engine, self.clock, self.rng, _ca_pem())
        self.machines: dict[str, CloudMachine] = {}
        self.ordered: list[str] = []
        self.fault: Callable[[str], str] = lambda _action: ""
        self.real_cpu = ""  # if it is not what the pools declare
        self.counts: Counter[str] = Counter()
        self.violations: list[str] = []
        self.tasks: list[asyncio.Task[None]] = []
        self._numbers = itertools.count()
        self._np_rng = np.random.default_rng(seed)
        recorder: Any = self
        self._scheduler = SchedulerLoop(
            self.cache, self.registry, recorder, self.clock, self._np_rng
        )

    def clock(self) -> float:
        return self.now

    def record(self, event: Any) -> None:
        self.events.append((event.info.reason, event.info.message))

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self.tasks.append(asyncio.create_task(work))
        return self.tasks[-1]

    async def boot(self) -> PoolCluster:
        await super().boot()
        await self.node("control")
        self.spawn(self._scheduler.run())
        return self

    def elect(self, cluster_id: str = "original") -> asyncio.Task[None]:
        """Start a leader. Its predecessor goes on working until its task is cancelled."""
        self.engine.term += 1
        deps = NodePoolDependencies(
            cache=self.cache,
            registry=self.registry,
            term=self.engine.term,
            cluster_id=cluster_id,
            clock=self.clock,
            record=self.record,
            provider=self,
            tokens=self.tokens,
            join_addresses=lambda: ["control.test:6445"],
            evict=self._evict,
            replace=lambda _: asyncio.sleep(1),
            forget_node=self._forget,
            hold=str,
        )
        return self.spawn(NodeAutoscaler(deps, self._scheduler.table, self._np_rng).run())

    async def add_pods(self, count: int, cpu: str = "1500m", owner: str = "", **spec: Any) -> None:
        for _ in range(count):
            manifest = pod(f"pod-{next(self._numbers)}", **spec)
            manifest["metadata"]["ownerReferences"] = [
                OWNER | {"uid": owner or manifest["metadata"]["name"]}
            ]
            manifest["spec"]["containers"][0]["resources"] = {"requests": {"cpu": cpu}}
            await self.create("pods", manifest)

    async def remove_pods(self, pods: list[Any]) -> None:
        for each in pods:
            await self.delete("pods", each.metadata.name, grace_period_s=0)

    def pods_on(self, name: str) -> list[Any]:
        return [each for each in self.all("pods") if each.spec.nodeName == name]

    async def add_volume(self, name: str) -> None:
        rule = {"key": "disks.example.com/node", "operator": "In", "values": [name]}
        spec = {
            "capacity": {"storage": "1Gi"},
            "accessModes": ["ReadWriteOnce"],
            "csi": {"driver": "disks.example.com", "volumeHandle": name},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}},
        }
        await self.create("persistentvolumes", {"metadata": {"name": name}, "spec": spec})
        self.machines[name].has_data = True

    async def remove_volume(self, name: str) -> None:
        self.machines[name].has_data = False
        await self.delete("persistentvolumes", name, drop_finalizer="kubernetes.io/pv-protection")

    async def kill(self, name: str) -> None:
        self.machines[name].is_dead = True
        await self.ready(name, "Unknown")
        taint = {"key": taints.UNREACHABLE, "effect": taints.NO_SCHEDULE}
        await self.change("nodes", name, lambda node: node.spec.taints.add(**taint))
        await self._evict(self.pods_on(name))

    async def until(self, holds: Callable[[], object], limit_s: int = 300) -> None:
        for _ in range(limit_s // 2):
            if holds():
                return
            await asyncio.sleep(2)
        raise AssertionError(f"{self.machines}\n{self.all(CLAIMS, '')}\n{self.all(POOLS, '')}")

    async def call(self, pool: Any, action: str, name: str = "", user_data: str = "") -> Any:
        """Act as the provider. An effect that has begun outlives its caller."""
        fault, delay_s, uid = self.fault(action), self.rng.uniform(0.1, 3), pool.metadata.uid
        self.counts.update([action, fault or "no fault"])
        listed = frozenset(name for name, machine in self.machines.items() if machine.owner == uid)
        if action == "create":
            self._check(name not in self.ordered, f"{name} was ordered twice")
            self._check(self.get(CLAIMS, name), f"{name} was ordered without a record")
            self.ordered.append(name)
        if action != "list" and fault not in ("error", "timeout", "no effect"):
            latest_s = 2 * TIMEOUT_S - 1 + (SETTLE_S if fault.startswith("very") else 0)
            after_s = self.rng.uniform(TIMEOUT_S, latest_s) if "late" in fault else delay_s / 2
            self.spawn(
                self._start(after_s, pool, name, user_data)
                if user_data
                else self._stop(after_s, name)
            )
        if fault == "timeout" or "late" in fault:
            await asyncio.sleep(TIMEOUT_S)
            raise MachineProviderTimeoutError(f"{action} timed out")
        await asyncio.sleep(delay_s)
        if fault.startswith("error"):
            raise MachineProviderError(f"{action} failed: out of stock")
        return listed

    def _check(self, holds: object, violation: str) -> None:
        if not holds:
            self.violations.append(violation)

    async def _start(self, after_s: float, pool: Any, name: str, user_data: str) -> None:
        await asyncio.sleep(after_s)
        spec, self.machines[name] = pool.spec, CloudMachine(pool.metadata.uid)
        size = sum(machine.owner == pool.metadata.uid for machine in self.machines.values())
        limit, price = (
            cost.parse_rate(text)[0] for text in (spec.costLimit or "999$/h", spec.price)
        )
        self._check(size <= spec.maxSize and size * price <= limit, f"{name} exceeds a limit")
        await asyncio.sleep(self.rng.uniform(1, 15))
        if name not in self.machines or self.fault("boot"):
            return
        cpu = self.real_cpu or spec.allocatable["cpu"].string
        status = {
            "allocatable": {"cpu": cpu, "memory": "4Gi", "pods": "110"},
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        with tolerating(Reason.UNAUTHORIZED):
            await self.tokens.redeem(*re.findall(r"hf1\.(\w+)\.(\w+)", user_data)[0])
            metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
            await self.create("nodes", {"metadata": metadata, "status": status})

    async def _stop(self, after_s: float, name: str) -> None:
        await asyncio.sleep(after_s)
        self._check(name in self.ordered or name not in self.machines, f"{name} was not ours")
        if machine := self.machines.pop(name, None):
            self._check(not machine.has_data, f"{name} was deleted with data")
            self._check(machine.is_dead or not self.pods_on(name), f"{name} was not drained")
            if self.get("nodes", name):
                await self.ready(name, "Unknown")

    async def _evict(self, pods: list[Any]) -> None:
        await self.remove_pods(pods)
        for each in pods:
            await self.add_pods(1, each.spec.containers[0].resources.requests["cpu"].string)

    async def _forget(self, name: str) -> None:
        self._check(name not in self.machines, f"{name} was forgotten while it ran")
        with tolerating(Reason.NOT_FOUND):
            await self.delete("nodes", name)


def simulate(scenario: Callable[[PoolCluster], Awaitable[None]], seed: int = 1) -> PoolCluster:
    """Run a scenario, and assert that no promise was broken and no exception was logged."""
    cluster, elapsed_s = PoolCluster(seed), 0.0
    loop, start = SimLoop(lambda: elapsed_s), cluster.now

    async def run() -> None:
        try:
            await scenario(await cluster.boot())
        finally:
            await cancel_and_wait(*cluster.tasks)
            errors = (task.exception() for task in cluster.tasks if not task.cancelled())
            if error := next(filter(None, errors), None):
                raise error

    def keep_errors(_logger: object, _level: str, event: Any) -> Any:
        if event.get("exc_info"):
            cluster.violations.append(traceback.format_exc())
        raise structlog.DropEvent

    main = loop.create_task(run())
    with contextlib.closing(loop), structlog.testing.capture_logs([keep_errors]):
        while not main.done():
            elapsed_s = max(elapsed_s, loop.due())
            cluster.now = start + elapsed_s
            loop.turn()
    assert not cluster.violations, f"seed {seed}: {cluster.violations[0]}"
    main.result()
    return cluster


async def random_faults(cluster: PoolCluster) -> None:
    """Mix faults with changing demand. Afterwards pods must get machines, and none may be left."""
    rng, rate = cluster.rng, cluster.rng.choice((0.05, 0.2, 0.4))
    small = await cluster.create(POOLS, pool_manifest(maxSize=4, minSize=rng.randrange(2)))
    await cluster.create(POOLS, pool_manifest("dear", price="2$/h", costLimit="5$/h"))
    cluster.machines["small-stranger-1"] = CloudMachine(small.metadata.uid)
    cluster.fault = lambda _: rng.choice(FAULTS) if rng.random() < rate else ""
    cluster.engine.loss_rate, leader = rate / 4, cluster.elect()
    for _ in range(25):
        await _disturb(cluster)
        await asyncio.sleep(rng.uniform(0, 16))
        if rng.random() < 0.2:
            asyncio.get_running_loop().call_later(rng.choice((0, 0, 20)), leader.cancel)
            leader = cluster.elect()
            cluster.counts["leader change"] += 1
    cluster.fault, cluster.engine.loss_rate = lambda _: "", 0.0
    await cluster.remove_pods(cluster.all("pods"))
    for name, machine in [*cluster.machines.items()]:
        if machine.has_data:
            await cluster.remove_volume(name)
        if machine.is_dead:
            await cluster.delete(CLAIMS, name)
    await cluster.add_pods(2)
    await cluster.until(lambda: not cluster.pods_on(""), 900)
    await cluster.remove_pods(cluster.all("pods"))
    await cluster.until(lambda: len(cluster.machines) == 1 + small.spec.minSize, 900)
    for name in ("small", "dear"):
        await cluster.delete(POOLS, name)
    await cluster.until(leader.done)
    await asyncio.sleep(4 * TIMEOUT_S + SETTLE_S)
    assert [*cluster.machines] == ["small-stranger-1"]
    assert cluster.cache.count("nodes") == 1
    assert not await cluster.tokens.valid()


async def _disturb(cluster: PoolCluster) -> None:
    rng, pods = cluster.rng, cluster.all("pods")
    action = rng.choice(("add", "add", "remove", "volume", "kill", "release"))
    names = [node.metadata.name for node in cluster.all("nodes", "") if readiness.node_ready(node)]
    name = rng.choice(names)
    if action == "add" and len(pods) < 8:
        await cluster.add_pods(rng.randint(1, 4), rng.choice(("400m", "1500m")))
    elif action == "remove":
        await cluster.remove_pods(rng.sample(pods, rng.randint(0, len(pods))))
    elif action == "volume" and cluster.pods_on(name) and not cluster.machines[name].has_data:
        await cluster.add_volume(name)
    elif action == "kill" and name in cluster.machines:
        await cluster.kill(name)
    elif action == "release" and (claims := cluster.all(CLAIMS, "")):
        await cluster.delete(CLAIMS, rng.choice(claims).metadata.name)
    else:
        return
    cluster.counts[action] += 1


def main(first: int, last: int) -> None:
    counts: Counter[str] = Counter()
    failed = []
    for seed in range(first, last + 1):
        try:
            counts += simulate(random_faults, seed).counts
        except Exception:
            failed.append(seed)
            sys.stderr.write(f"seed {seed} failed: {traceback.format_exc()}")
    if failed:
        sys.exit(f"these seeds failed: {failed}")
    sys.stdout.write(f"seeds {first} to {last} leaked no machine: {dict(counts)}\n")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))


def volume(**spec: Any) -> dict[str, Any]:
    """Return the PersistentVolume "a" of the claim "a"."""
    spec |= {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    spec["claimRef"] = {"namespace": "default", "name": "a"}
    return {"metadata": {"name": "a"}, "spec": spec}
