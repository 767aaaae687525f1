"""Makes `holdfast down` stop pods in the reverse order of their dependencies, across its nodes.

The pods that have or are dependencies form waves. The supervisor tells the agents to hold back all
waves but the first, and releases each when the one before it has stopped or is out of time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.objects import dependencies, readiness
from holdfast.api.objects.dependencies import SERVICES, DependencyNode
from holdfast.cli.cluster.console import print_line
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.features.dependencies import dependency_graph
from holdfast.cli.features.dependencies.dependency_graph import ListedNamespace

FETCH_S = 5.0
"""How long to wait for a control node. Without one, pods stop in no particular order."""
KILL_S = 10.0
"""The time that a wave gets beyond its longest grace period."""
CRITICAL_PRIORITY = 2_000_000_000
"""The lowest priority of the pods that agents stop after all others."""


class StopWave(NamedTuple):
    """Pods that stop together."""

    pods: frozenset[str]
    """The pods, as NAMESPACE/NAME."""
    grace_s: int
    """The longest of their grace periods."""


class StopSequence:
    """Decides when each wave may stop."""

    def __init__(self, waves: list[StopWave], limit_s: int | None, now: float) -> None:
        self._waves = waves
        self._limit_s = limit_s
        self._released_at = now

    def held(self) -> frozenset[str]:
        """Return the pods of the waves that have not been released."""
        return frozenset(pod for wave in self._waves[1:] for pod in wave.pods)

    def advance(self, running: Collection[str], now: float) -> bool:
        """Release the waves whose turn has come, and return whether there were any."""
        count = len(self._waves)
        while len(self._waves) > 1:
            pods, grace_s = self._waves[0]
            grace_s = grace_s if self._limit_s is None else min(grace_s, self._limit_s)
            if not pods.isdisjoint(running) and now < self._released_at + grace_s + KILL_S:
                break
            self._waves, self._released_at = self._waves[1:], now
        return len(self._waves) < count


def waves_of(namespaces: Mapping[str, ListedNamespace], nodes: Collection[str]) -> list[StopWave]:
    """Return the waves of the pods on these nodes, in the order of stopping.

    Critical pods come after all others whatever they depend on, as they do in the agents.
    """
    ranked: dict[tuple[bool, int], list[Any]] = {}
    for lookup in namespaces.values():
        involved = _involved(lookup)
        for depth, level in enumerate(dependencies.levels(lookup.objects) if involved else ()):
            for resource, message in (lookup.objects[position] for position in level):
                if DependencyNode(resource, message.metadata.name) not in involved:
                    continue
                for pod in lookup.pods(message):
                    if pod.spec.nodeName in nodes and not readiness.pod_finished(pod):
                        rank = (pod.spec.priority >= CRITICAL_PRIORITY, -depth)
                        ranked.setdefault(rank, []).append(pod)
    return [
        StopWave(
            frozenset(f"{pod.metadata.namespace}/{pod.metadata.name}" for pod in pods),
            max(pod.spec.terminationGracePeriodSeconds for pod in pods),
        )
        for _, pods in sorted(ranked.items())
    ]


def _involved(lookup: ListedNamespace) -> set[DependencyNode]:
    """Return the workloads that have dependencies, are one, or are behind a Service that is one."""
    involved = set()
    for workload in lookup.dependants():
        involved.add(dependencies.node_of(workload))
        for item in dependencies.of(workload):
            if item.resource != SERVICES:
                involved.add(item.node)
            elif (service := lookup.get(*item.node)) is not None:
                involved.update(map(dependencies.node_of, lookup.selected(service)))
    return involved


async def fetch_waves(settings: LocalClusterSettings) -> list[StopWave]:
    """Return the waves of this machine's pods, or [] if no control node answers in time."""
    if not settings.kubeconfig.exists():
        return []
    try:
        async with (
            asyncio.timeout(FETCH_S),
            Client.connect(kubeconfig.load_admin(settings.kubeconfig)) as client,
        ):
            return waves_of(await dependency_graph.fetch(client, stale=True), settings.node_names)
    except (ApiError, OSError):  # includes TimeoutError
        print_line("no control node answers, so pods stop regardless of their dependencies")
        return []
