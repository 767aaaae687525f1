"""Decides which dependencies a pod waits for when its node starts again.

The pod's revision has started before, so this asks for less than the first start did. One working
pod of any revision is enough, and nothing waits for a completion or for an object without pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.dependencies import dependency_states
from holdfast.api.objects import dependencies, readiness
from holdfast.api.objects.dependencies import JOBS, PODS, SERVICES, AwaitedState, Dependency
from holdfast.api.objects.references import selector_of, selects
from holdfast.control.features.dependencies.lookup import CachedNamespace

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache


def awaited(
    cache: Cache, pod: core.Pod, has_reported: Callable[[str], bool]
) -> Iterator[Dependency]:
    """Yield the dependencies of a pod that are not back yet.

    `has_reported` returns whether the statuses of a node's pods are current. After a power cut,
    they say "ready" until the node's agent corrects them.
    """
    namespace = pod.metadata.namespace
    lookup = CachedNamespace(cache, namespace)
    workload = dependencies.top_workload(pod, lookup.get)
    if workload is None:
        return
    for item in dependencies.of(workload):
        if item.resource == JOBS or item.condition is AwaitedState.COMPLETE:
            continue
        expected = [
            other
            for other in _pods_of(cache, namespace, item)
            if readiness.pod_active(other) and not dependencies.is_gated(other)
        ]
        is_back = any(_meets(item, p) and has_reported(p.spec.nodeName) for p in expected)
        if is_back and item.resource == SERVICES:
            is_back = dependency_states.evaluate(item, lookup).is_met
        if expected and not is_back:
            yield item


def _pods_of(cache: Cache, namespace: str, item: Dependency) -> Iterable[core.Pod]:
    lookup = CachedNamespace(cache, namespace)
    if (target := lookup.get(*item.node)) is None:
        return ()
    if item.resource != SERVICES:
        return [target] if item.resource == PODS else lookup.pods(target)
    entries = cache.list(PODS, namespace) if (selector := selector_of(target)) else ()
    return (entry.message for entry in entries if selects(selector, entry.labels))


def _meets(item: Dependency, pod: core.Pod) -> bool:
    if item.condition is AwaitedState.STARTED:
        return any(status.state.HasField("running") for status in pod.status.containerStatuses)
    return readiness.pod_ready(pod)
