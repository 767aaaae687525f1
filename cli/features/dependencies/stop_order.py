"""Makes `holdfast down` stop pods in the reverse order of their dependencies."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.errors import ApiError
from holdfast.api.objects import dependencies, readiness
from holdfast.api.objects.dependencies import SERVICES, DependencyNode
from holdfast.cli.cluster.console import print_line
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.cluster.stop_order import StopWave, WaveSource
from holdfast.cli.features.dependencies import dependency_graph
from holdfast.cli.features.dependencies.dependency_graph import ListedNamespace
from holdfast.system.process import concurrency

FETCH_S = 5.0
"""How long to wait for a control node. Without one, pods stop in no particular order."""
CRITICAL_PRIORITY = 2_000_000_000
"""The lowest priority of the pods that agents stop after all others."""


def waves_of(namespaces: Mapping[str, ListedNamespace], nodes: Collection[str]) -> list[StopWave]:
    """Return the waves of the pods on these nodes, in the order of stopping.

    Critical pods come after all others whatever they depend on, as they do in the agents.
    """
    ranked: dict[tuple[bool, int], list[Pod]] = {}
    for lookup in namespaces.values():
        involved = _involved(lookup)
        if not involved:
            continue
        for depth, level in enumerate(dependencies.levels(lookup.objects)):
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
            concurrency.timeout(FETCH_S),
            Client.connect(kubeconfig.load_admin(settings.kubeconfig)) as client,
        ):
            return waves_of(await dependency_graph.fetch(client, stale=True), settings.node_names)
    except (ApiError, OSError):  # includes TimeoutError
        print_line("no control node answers, so pods stop regardless of their dependencies")
        return []


def register(sources: list[WaveSource]) -> None:
    """Order the pods that have or are dependencies."""
    sources.append(fetch_waves)
