"""Drain a node: cordon it, select the pods to remove, and evict them within disruption budgets.

Call `set_unschedulable`, `pods_to_evict` and `evict_pods` in that order, so that no pod is
scheduled to the node after the pods were listed. Evict inside `gated` if the node is to stop. The
module prints nothing, so any client of the API can use it.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from holdfast.api import kinds
from holdfast.api.bulk import deletions
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.deletions import BulkDeleteOptions, DeleteTarget
from holdfast.api.bulk.object_watch import RETRY_S, TRANSIENT_REASONS
from holdfast.api.client.events import EventType
from holdfast.api.errors import ApiError, CauseReason, Reason, tolerating
from holdfast.api.feature_table import register_features
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.bulk.drain_plans import DrainPlan
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod

SKIP = "skip"
"""The result of `blocking_reason` for a pod that stays on the node without blocking the drain."""
_DRAIN = "/holdfast.api.rpc.v1.Planning/Drain"

GATE_POLL_S = 1.0
RETRY_MAX_S = 5.0
"""The longest wait between attempts.

An attempt is made after this time even if no budget has changed, because a pod that becomes unready
or finishes may become evictable without any change to its budget.
"""


@dataclass(frozen=True, slots=True)
class DrainOptions:
    """Which pods a drain removes, and how. The fields match the flags of `kubectl drain`."""

    pod_selector: str = ""
    force: bool = False
    """Also remove pods that have no controller."""
    delete_emptydir_data: bool = False
    ignore_daemonsets: bool = False
    grace_period_s: int | None = None
    """None gives each pod its own grace period."""
    disable_eviction: bool = False
    """Delete the pods without regard to disruption budgets or gates."""
    ends_commands: bool = False
    """Also remove the pods of applications' one-off commands. kubectl has no such flag."""


class DrainObserver(Protocol):
    """Receives the progress of `evict_pods`."""

    def eviction_blocked(self, message: str) -> None:
        """Report that an eviction waits for a budget or a replacement, once for each reason."""

    def pod_evicted(self, namespace: str, name: str) -> None:
        """Report that a pod's eviction was accepted. The pod may still be terminating."""

    def pod_deleted(self, remaining: int) -> None:
        """Report that a pod no longer exists, and how many still do."""


class DrainGate(NamedTuple):
    """What a feature needs of a node besides its pods. It adds one in its module `drain`."""

    obstacle: Callable[[Client, str], Awaitable[str]]
    """Returns why the node may not stop yet, or ""."""
    warnings: Callable[[Client, Sequence[str]], Awaitable[list[str]]]
    """Returns what to know before these nodes stop."""


def _gates(options: DrainOptions) -> list[DrainGate]:
    is_exempt = options.disable_eviction or options.pod_selector
    return [] if is_exempt else register_features("api", "drain", [])


async def gate_warnings(
    client: Client, nodes: Sequence[str], options: DrainOptions, *, is_dry_run: bool = False
) -> list[str]:
    """Return the gates' warnings. Those of a dry run include what the drain would wait for."""
    warnings = []
    for gate in _gates(options):
        warnings += [await gate.obstacle(client, node) for node in nodes if is_dry_run]
        warnings += await gate.warnings(client, nodes)
    return [*filter(None, warnings)]


@contextlib.asynccontextmanager
async def gated(
    client: Client, node: str, options: DrainOptions, report: Callable[[str], None]
) -> AsyncIterator[None]:
    """Wait until the cluster can spare a node, before the body and again after it.

    `report` gets each new obstacle. Raises ApiError.
    """

    async def wait(gate: DrainGate) -> None:
        reported = ""
        while True:
            with tolerating(*TRANSIENT_REASONS):
                if not (obstacle := await gate.obstacle(client, node)):
                    return
                if obstacle != reported:
                    report(reported := obstacle)
            await asyncio.sleep(GATE_POLL_S)

    for gate in (gates := _gates(options)):
        await wait(gate)
    yield
    for gate in gates:
        await wait(gate)


async def set_unschedulable(client: Client, node: Any, unschedulable: bool) -> bool:
    """Cordon or uncordon a node, and return whether it had to be changed."""
    if node.spec.unschedulable == unschedulable:
        return False
    body = json.dumps({"spec": {"unschedulable": unschedulable or None}}).encode()
    await client.patch("nodes", node.metadata.name, "", "merge", body)
    return True


async def pods_to_evict(client: Client, node: str, options: DrainOptions) -> list[Any]:
    """Return the pods that a drain removes. Raises ApiError naming every pod that blocks it."""
    from holdfast.api import selectors

    selector = selectors.parse_labels(options.pod_selector)
    listing = await client.list("pods", fields=f"spec.nodeName={node}")
    pods, blocked = [], []
    for pod in listing.objects:
        if not selector.matches(pod.metadata.labels):
            continue
        reason = blocking_reason(pod, options)
        if reason == SKIP:
            continue
        if reason:
            blocked.append(f"{pod.metadata.namespace}/{pod.metadata.name} ({reason})")
        else:
            pods.append(pod)
    if blocked:
        raise ApiError(Reason.CONFLICT, f"cannot drain node/{node}: {', '.join(blocked)}")
    return pods


def blocking_reason(pod: Any, options: DrainOptions) -> str:
    """Return why a pod blocks the drain, SKIP if it stays on the node, or "" if it can go."""
    from holdfast.api.objects import application_labels, owners
    from holdfast.api.objects.pods import mirrors
    from holdfast.api.objects.storage import claims

    if claims.is_move_helper(pod):
        return SKIP
    if mirrors.is_mirror(pod):
        return SKIP  # A mirror pod stands for a static pod, which the node runs from a file.
    owner = owners.controller_of(pod.metadata)
    finished = pod.status.phase in ("Succeeded", "Failed")
    if owner is not None and owner.kind == "DaemonSet":
        if options.ignore_daemonsets:
            return SKIP
        return "managed by a DaemonSet: add --ignore-daemonsets"
    may_end = options.force or (options.ends_commands and application_labels.is_one_off(pod))
    if owner is None and not finished and not may_end:
        return "has no controller to replace it: add --force"
    # Each release empties those of an application, so they hold nothing that is meant to last.
    is_disposable = options.delete_emptydir_data or application_labels.is_deployed(pod)
    if uses_empty_dir(pod) and not is_disposable:
        return "has an emptyDir volume: add --delete-emptydir-data"
    return ""


def uses_empty_dir(pod: Pod) -> bool:
    """Return whether a pod has an emptyDir volume that it may still read."""
    from holdfast.api.objects.pods import scratch

    return pod.status.phase not in ("Succeeded", "Failed") and any(
        volume.volumeSource.HasField("emptyDir") and not scratch.is_only_for_start(pod.spec, volume)
        for volume in pod.spec.volumes
    )


async def plan(
    client: Client,
    nodes: list[str],
    pods: Sequence[Pod],
    options: DrainOptions,
    targets: Mapping[tuple[str, str], str],
) -> tuple[DrainPlan, list[str]]:
    """Return what evicting some pods does to applications, and warnings about stranded pods.

    `targets` has the node to which each claim moves, by its namespace and name. Raises ApiError.
    """
    from holdfast.api.bulk import drain_plans
    from holdfast.api.objects.storage import claims

    def stays_behind(pod: Pod) -> bool:
        return all((pod.metadata.namespace, name) not in targets for name in claims.used_by(pod))

    stranded, warnings = await _find_stranded(client, nodes, [*filter(stays_behind, pods)])
    stopping = [] if options.pod_selector else nodes
    return await drain_plans.observe(client, stopping, pods, targets, stranded), warnings


async def _find_stranded(
    client: Client, nodes: list[str], pods: Sequence[Pod]
) -> tuple[set[tuple[str, str]], list[str]]:
    """Return the workloads whose replacement pods no other node can take, and a warning for each.

    A failure of the check itself is returned as a warning, so it never fails a drain.
    """
    from holdfast.api.objects import slots
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    if not (pods := [pod for pod in pods if not slots.is_per_node(pod)]):
        return set(), []
    names = [f"{pod.metadata.namespace}/{pod.metadata.name}" for pod in pods]
    request = wire.DrainRequest(nodes=nodes, pods=names)
    try:
        reply = await client.unary(_DRAIN, request, wire.DrainReply.FromString)
    except ApiError as error:
        return set(), [f"could not check whether other nodes can take the pods: {error.message}"]
    warnings = []
    for stranded in reply.stranded:
        owner = (
            f"{kinds.by_resource(stranded.resource).singular}/{stranded.name} "
            f"({stranded.namespace})"
        )
        count = "1 pod has" if stranded.pods == 1 else f"{stranded.pods} pods have"
        warnings.append(f"{owner}: {count} nowhere to go and will stay Pending: {stranded.reason}")
    return {(each.namespace, each.name) for each in reply.stranded}, warnings


async def evict_pods(
    client: Client, pods: list[Any], options: DrainOptions, observer: DrainObserver
) -> None:
    """Evict each pod as soon as its disruption budgets allow, and wait until all are deleted.

    The last pods of a Deployment are replaced first, unless the options say how to delete them.
    """
    from holdfast.api.bulk import replacements

    if options.grace_period_s is None and not options.disable_eviction:
        await replacements.replace_last_pods(client, pods, observer.eviction_blocked)
    kind = kinds.by_resource("pods")
    delete_options = BulkDeleteOptions(options.grace_period_s, evicts=not options.disable_eviction)
    waiting = {
        DeleteTarget(kind, pod.metadata.namespace, pod.metadata.name, seen=True): pod
        for pod in pods
    }
    terminating: dict[BulkKey, int] = {}
    blocked: set[DeleteTarget] = set()
    remaining = len(pods)

    def on_deleted(_key: BulkKey) -> None:
        nonlocal remaining
        remaining -= 1
        observer.pod_deleted(remaining)

    while waiting:
        async for target, outcome in deletions.delete(client, [*waiting], delete_options):
            if outcome.error is not None:
                if not is_budget_denial(outcome.error):
                    raise outcome.error
                if target not in blocked:
                    observer.eviction_blocked(outcome.error.message)
                blocked.add(target)
                continue
            del waiting[target]
            observer.pod_evicted(target.namespace, target.name)
            if outcome.revision:
                terminating[target.key] = outcome.revision
            else:
                on_deleted(target.key)
        if waiting:
            await wait_until_allowed(client, [*waiting.values()])
    await deletions.wait_until_deleted(client, terminating, on_deleted)


def is_budget_denial(error: ApiError) -> bool:
    """Return whether a disruption budget denied an eviction."""
    return any(cause.reason is CauseReason.BUDGET for cause in error.causes)


async def wait_until_allowed(client: Client, pods: Sequence[Any]) -> None:
    """Wait until the budgets allow evicting one of the pods, for at most 5 s. Raises ApiError.

    The server makes the decision. This only works out when a retry is worthwhile.
    """
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(RETRY_MAX_S):
            with tolerating(*TRANSIENT_REASONS):
                await _watch_budgets(client, pods)
            await asyncio.sleep(RETRY_S)


async def _watch_budgets(client: Client, pods: Sequence[Any]) -> None:
    from holdfast.api.objects import eviction

    namespaces = {pod.metadata.namespace for pod in pods}
    namespace = namespaces.pop() if len(namespaces) == 1 else ""
    budgets: dict[tuple[str, str], Any] = {}
    async for batch in client.watch(eviction.RESOURCE, namespace, latest_only=True):
        for event in batch:
            if event.type is EventType.BOOKMARK:
                continue
            key = (event.object.metadata.namespace, event.object.metadata.name)
            budgets[key] = None if event.type is EventType.DELETED else event.object
        present = [budget for budget in budgets.values() if budget is not None]
        if any(_allows_eviction(present, pod) for pod in pods):
            return


def _allows_eviction(budgets: Sequence[Any], pod: Any) -> bool:
    """Return whether every budget that covers the pod would allow its eviction now."""
    from holdfast.api.objects import eviction

    covering = [
        budget
        for budget in budgets
        if budget.metadata.namespace == pod.metadata.namespace
        and eviction.covers(budget, pod.metadata.labels)
    ]
    try:
        for budget in covering:
            eviction.consume_disruption(
                budget, pod, time.time()
            )  # changes nothing; raises if it is denied
    except ApiError:
        return False
    return True
