"""Replace the pods of a cordoned node before a drain would leave their Deployment without any.

A pod with the label `LEAVING` gets a replacement from its ReplicaSet, which deletes the original
once that is available. The label stays if the wait ends early, so the move can still complete.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.errors import Reason, tolerating
from holdfast.api.objects import eviction, lone_pods, owners, readiness
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.labels import LEAVING
from holdfast.api.objects.surge import should_replace_first
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod

TIMEOUT_S = 180.0
"""How long a drain waits for the replacements before it evicts the originals anyway."""
_POLL_S = 0.5
_SETS = "replicasets.apps"
_PATCH = json.dumps({"metadata": {"labels": {LEAVING: "true"}}}).encode()


async def replace_last_pods(
    client: Client, pods: Iterable[Pod], on_waiting: Callable[[str], None]
) -> None:
    """Wait until those pods are replaced that are the last of a Deployment. Raises ApiError.

    A Deployment is skipped if the caller may not read it or label its pods.
    """
    serving = (pod for pod in pods if readiness.pod_active(pod) and readiness.pod_ready(pod))
    started = []
    for key, originals in by_replica_set(serving).items():
        with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
            deployment = await deployment_of(client, *key)
            if deployment is not None and await starts_first(client, deployment, originals):
                for pod in originals:
                    await client.patch("pods", pod.metadata.name, key[1], "merge", _PATCH)
                name = deployment.metadata.name
                on_waiting(f"deployment/{name} ({key[1]}) starts on another node first")
                started.append(key)
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(TIMEOUT_S):
            for key in started:
                with tolerating(Reason.NOT_FOUND):
                    await _wait(client, *key)


def _is_under_way(replica_set: ReplicaSet, pods: Iterable[Pod]) -> bool:
    """Return whether an original is left, and its replacement can be created and scheduled."""
    active = [pod for pod in pods if readiness.pod_active(pod)]
    scheduled = (condition(pod.status.conditions, "PodScheduled") for pod in active)
    return (
        any(LEAVING in pod.metadata.labels for pod in active)
        and not any(item is not None and item.reason == "Unschedulable" for item in scheduled)
        and condition(replica_set.status.conditions, "ReplicaFailure") is None
    )


def by_replica_set(pods: Iterable[Pod]) -> dict[tuple[str, str], list[Pod]]:
    """Return the pods of each ReplicaSet, by its name and its namespace."""
    found: defaultdict[tuple[str, str], list[Pod]] = defaultdict(list)
    for pod in pods:
        owner = owners.controller_of(pod.metadata)
        if owner is not None and owner.kind == "ReplicaSet":
            found[owner.name, pod.metadata.namespace].append(pod)
    return found


async def deployment_of(client: Client, name: str, namespace: str) -> Deployment | None:
    """Return the Deployment of a ReplicaSet, if it has one. Raises ApiError."""
    owner = owners.controller_of((await client.get(_SETS, name, namespace)).metadata)
    if owner is None or owner.kind != "Deployment":
        return None
    deployment: Deployment = await client.get("deployments.apps", owner.name, namespace)
    return deployment


async def starts_first(client: Client, deployment: Deployment, pods: Sequence[Pod]) -> bool:
    """Return whether these ready pods are replaced before they stop. Raises ApiError."""
    if lone_pods.runs_alone(deployment, pods[0]):
        return False
    budgets = await client.list(eviction.RESOURCE, deployment.metadata.namespace)
    return should_replace_first(deployment, pods, budgets.objects)


async def _wait(client: Client, name: str, namespace: str) -> None:
    while True:
        replica_set: ReplicaSet = await client.get(_SETS, name, namespace)
        selector = str(selectors.from_message(replica_set.spec.selector))
        pods = await client.list("pods", namespace, labels=selector)
        if not _is_under_way(replica_set, pods.objects):
            return
        await asyncio.sleep(_POLL_S)
