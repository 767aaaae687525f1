"""Builds the scheduler's writes, and decides which pods and node changes concern it.

Each write is an `Intent`, a request that the registry validates and commits.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects.conditions import condition, set_condition
from holdfast.api.objects.pods.defaults import SCHEDULER
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.scheduling.v1alpha2 import scheduling_pb2 as scheduling
    from holdfast.control.cache import CacheEntry
    from holdfast.control.scheduler.placement import PodBinding

GROUPS = "podgroups.scheduling.k8s.io"


def bind(binding: PodBinding) -> Intent:
    """Return the write that binds a pod to its node."""
    message = core.Pod()
    message.spec.nodeName = binding.node
    return Intent(
        IntentVerb.UPDATE, "pods", *binding.pod.key, message, "binding", uid=binding.pod.uid
    )


def mark_unschedulable(
    entry: CacheEntry, text: str, now: float, nominated: str = ""
) -> Intent | None:
    """Return the write that marks a pod as Unschedulable, or None if its status already says so.

    `nominated` is the node on which preemption is making room for the pod, if any.
    """
    status = copy_of(entry.message.status)
    changed = set_condition(status.conditions, "PodScheduled", "False", now, "Unschedulable", text)
    if status.nominatedNodeName != nominated:
        changed = True
        status.nominatedNodeName = nominated
        if not nominated:
            status.ClearField("nominatedNodeName")
    if not changed:
        return None
    scheduled = condition(status.conditions, "PodScheduled")
    scheduled.observedGeneration = entry.message.metadata.generation
    message, uid = core.Pod(status=status), entry.message.metadata.uid
    return Intent(IntentVerb.UPDATE, *entry.key, message, "status", entry.revision, uid)


def report_group(group: CacheEntry, problem: str, now: float) -> Intent | None:
    """Return the write of a PodGroup's PodGroupScheduled condition, or None if it is unchanged.

    `problem` says why the pods are not scheduled, and is "" if they are.
    """
    status = copy_of(group.message.status)
    state, reason = ("False", "Unschedulable") if problem else ("True", "Scheduled")
    if not set_condition(status.conditions, "PodGroupScheduled", state, now, reason, problem):
        return None
    return Intent.status_of(GROUPS, group.message, status)


def group_of(pod: core.Pod) -> tuple[str, str] | None:
    """Return the namespace and name of the pod's PodGroup, or None if it has none."""
    if not pod.spec.HasField("schedulingGroup"):
        return None
    return pod.metadata.namespace, pod.spec.schedulingGroup.podGroupName


def min_count(group: scheduling.PodGroup) -> int:
    """Return how many of a group's pods must be scheduled together, or 0 if it is not a gang."""
    return int(group.spec.schedulingPolicy.gang.minCount)


def skip_reason(pod: core.Pod) -> str:
    """Return why the scheduler must skip an unassigned pod, or "" if it should schedule it."""
    if pod.metadata.HasField("deletionTimestamp"):
        return "it is being deleted"
    if pod.spec.schedulingGates:
        names = ", ".join(gate.name for gate in pod.spec.schedulingGates)
        return f"it is not scheduled until its scheduling gates are removed: {names}"
    if pod.spec.schedulerName not in ("", SCHEDULER):
        return f'it waits for the scheduler "{pod.spec.schedulerName}" (spec.schedulerName)'
    return ""


def affects_placement(old: core.Node, new: core.Node) -> bool:
    """Return whether a node update can affect placement. A heartbeat cannot."""
    return (
        old.spec != new.spec
        or old.metadata.labels != new.metadata.labels
        or old.status.allocatable != new.status.allocatable
        or old.status.capacity != new.status.capacity
        or old.status.declaredFeatures != new.status.declaredFeatures
        or old.status.images != new.status.images
    )
