"""Randomized test of ResourceQuotas under concurrent writes, cancellations and crashes.

No quota may be exceeded, and each quota's status must match a full recount.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache. An
`Intent` is one write request to the registry, and `created` builds one that creates an object.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Sequence
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.control.cache import Cache
from holdfast.control.registry import Intent, IntentVerb
from tests.control.registry.quotas import created, pod_requesting, quota, used
from tests.support.registry import RegistryLab, config_map, registry_lab

NAMES = [f"n{number}" for number in range(12)]
STEPS = 60
RUNS = 3
Usage = dict[str, int]


def recount(cache: Cache) -> Usage:
    """Return the namespace's usage, counted from all of its objects."""
    pods = [entry.message for entry in cache.list("pods", "default")]
    active = [item for item in pods if item.status.phase not in ("Succeeded", "Failed")]
    cores = [int(item.spec.containers[0].resources.requests["cpu"].string) for item in active]
    config_map_count = cache.count("configmaps", "default")
    return {
        "count/pods": len(pods),
        "pods": len(active),
        "cpu": sum(cores),
        "configmaps": config_map_count,
    }


class QuotaChecker:
    """A checker that asserts after every commit that no usage has grown beyond a quota."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._before = recount(cache)
        cache.subscribe_to_commits(self._check)

    def _check(self, changes: Sequence[Any], _updates: object) -> None:
        current_usage, before = recount(self._cache), self._before
        self._before = current_usage
        if any(change.key.resource == QUOTAS for change in changes):
            return
        for entry in self._cache.list(QUOTAS, "default"):
            for name, hard in entry.message.spec.hard.items():
                grown = current_usage[name] > before[name]
                assert not grown or current_usage[name] <= int(hard.string), (
                    entry.key.name,
                    name,
                    current_usage,
                )


class RandomWriter:
    """A source of random writes for one run of the registry, from its start to a crash."""

    def __init__(self, env: RegistryLab, rng: random.Random) -> None:
        self._world = env
        self._rng = rng

    def step(self) -> Awaitable[Any]:
        rng, name = self._rng, self._rng.choice(NAMES)
        commit = self._world.commit
        roll = rng.random()
        if roll < 0.4:
            pods = [self._pod(pod_name) for pod_name in rng.sample(NAMES, rng.choice((1, 1, 3, 9)))]
            return commit(*map(created, pods), atomic=rng.random() < 0.1)
        if roll < 0.6:
            resource = rng.choice(("pods", "pods", "configmaps"))
            recreate = [created(self._pod(name))] if rng.random() < 0.3 else []
            return commit(Intent(IntentVerb.DELETE, resource, "default", name), *recreate)
        if roll < 0.7:
            finished = core.Pod(status=core.PodStatus(phase="Succeeded"))
            return commit(Intent(IntentVerb.UPDATE, "pods", "default", name, finished, "status"))
        if roll < 0.8:
            return commit(
                Intent(IntentVerb.UPDATE, "pods", "default", name, self._pod(name), "resize")
            )
        if roll < 0.9:
            return commit(created(config_map(name), "configmaps"))
        return self._change_quota(rng.choice(("a", "b")))

    def _pod(self, name: str) -> core.Pod:
        cores = str(self._rng.randint(1, 4))
        return pod_requesting(name, {"cpu": cores}, {"cpu": cores})

    def _change_quota(self, name: str) -> Awaitable[Any]:
        """Create, change or delete a quota."""
        rng = self._rng
        limits = {"pods": 8, "count/pods": 10, "cpu": 16, "configmaps": 6}
        hard = {
            resource: str(rng.randint(1, limits[resource])) for resource in rng.sample([*limits], 3)
        }
        if self._world.get(QUOTAS, name) is None:
            return self._world.commit(created(quota(name, hard), QUOTAS))
        if rng.random() < 0.2:
            return self._world.commit(Intent(IntentVerb.DELETE, QUOTAS, "default", name))
        return self._world.commit(
            Intent(IntentVerb.UPDATE, QUOTAS, "default", name, quota(name, hard))
        )


def check_status(cluster: RegistryLab) -> None:
    expected_usage = recount(cluster.cache)
    for entry in cluster.cache.list(QUOTAS, "default"):
        hard = entry.message.spec.hard
        assert used(cluster, entry.key.name) == {name: str(expected_usage[name]) for name in hard}
        assert entry.message.status.hard == hard


@pytest.mark.parametrize("seed", range(4))
async def test_quotas_are_exact(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(RUNS):
        async with registry_lab(tmp_path) as cluster:
            quota_task = asyncio.create_task(cluster.registry.quotas.run())
            writer, _ = RandomWriter(cluster, rng), QuotaChecker(cluster.cache)
            for _ in range(STEPS // 6):
                steps = [asyncio.ensure_future(writer.step()) for _ in range(6)]
                if rng.random() < 0.3:
                    await asyncio.sleep(rng.random() * 0.003)
                    rng.choice(steps).cancel()
                await asyncio.gather(*steps, return_exceptions=True)
            await asyncio.gather(*(writer.step() for _ in range(3)))
            check_status(cluster)  # The status is correct as soon as a write returns.
            for _ in range(5):  # These writes are interrupted by the shutdown.
                asyncio.ensure_future(writer.step()).add_done_callback(
                    lambda future: future.exception()
                )
            await asyncio.sleep(rng.random() * 0.003)
            quota_task.cancel()
    async with registry_lab(tmp_path) as cluster:
        quota_task = asyncio.create_task(cluster.registry.quotas.run())
        account = core.ServiceAccount()
        account.metadata.name, account.metadata.namespace = "last", "default"
        await cluster.create("serviceaccounts", account)  # Any completed write will do.
        check_status(cluster)
        quota_task.cancel()
