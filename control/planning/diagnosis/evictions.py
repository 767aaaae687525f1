"""Predicts what will happen to a pod whose node has failed or has a NoExecute taint, and when.

The prediction is part of the output of `holdfast why`. It uses the same functions as the node
lifecycle controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from holdfast.api.kinds.cells import duration
from holdfast.api.objects import readiness, taints, unreachable
from holdfast.api.objects.storage import fencing
from holdfast.control.controllers import tainteviction
from holdfast.control.controllers.failover import NodeFailover, ReplicatedVolumeUser
from holdfast.control.controllers.tainteviction import UnreachableFate
from holdfast.control.planning.diagnosis import storage

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis


def add_outlook(
    context: DiagnosisContext, pod: core.Pod, node: core.Node, diagnosis: Diagnosis
) -> None:
    """Add what will happen to the pod. This adds nothing on a healthy node.

    The pod's `fate` is how the node lifecycle controller treats it on an unreachable node. `due_at`
    is when it is evicted, and `forced_at` when it is force-deleted.
    """
    no_execute_taints = tainteviction.no_execute_taints(node)
    if readiness.pod_finished(pod) or (not no_execute_taints and readiness.node_ready(node)):
        return
    fate = tainteviction.unreachable_fate(context.cluster, pod, node)
    forced_at = tainteviction.forced_at(pod, node, fate)
    due_at = tainteviction.due_at(pod, node, fate, context.tolerations)
    if forced_at is not None:
        diagnosis.note(
            "RemovalScheduled",
            f"it will be removed {_when(context, forced_at)}, without waiting for the node",
        )
    elif taints.is_dead(node):
        _add_unreachable_outlook(context, pod, node, fate, due_at, diagnosis)
    elif pod.metadata.HasField("deletionTimestamp"):
        return
    elif due_at is not None:
        keys = ", ".join(taint.key for taint in no_execute_taints)
        diagnosis.note(
            "EvictionScheduled",
            f"it will be evicted {_when(context, due_at)}, unless these taints are removed from "
            f"its node: {keys}",
        )
    elif not no_execute_taints:
        diagnosis.note(
            "NodeStateUnknown",
            "it may still be running, and is left alone: the node's agent may only be restarting, "
            "or the leader has heartbeats from too few nodes to be sure that this one has failed",
        )


def _add_unreachable_outlook(
    context: DiagnosisContext,
    pod: core.Pod,
    node: core.Node,
    fate: UnreachableFate,
    due_at: float | None,
    diagnosis: Diagnosis,
) -> None:
    """Add what will happen to a pod on a node that has been declared lost.

    A SELF_FENCED pod is stopped by its own node when the node loses contact with the control plane.
    A REPLACED pod is deleted once its replacement is available. A PINNED pod waits for the node.
    """
    if unreachable.is_reached_by_peers(node) and readiness.pod_ready(pod):
        diagnosis.note(
            "ReachedByPeers",
            "other nodes still reach that node's pods, so it keeps getting traffic",
        )
    eviction_text = "" if due_at is None else f"it will be evicted {_when(context, due_at)}"
    failover = NodeFailover(context.cluster, node, context.tolerations)
    user = failover.users.get(pod.metadata.uid)
    if fate is UnreachableFate.SELF_FENCED:
        tainted_at = max(
            t.timeAdded.seconds for t in node.spec.taints if t.key == taints.UNREACHABLE
        )
        diagnosis.note(
            "SelfFenced",
            f"it fences itself ({fencing.ANNOTATION}), and will be replaced "
            f"{_when(context, tainted_at + fencing.FENCED_AFTER_S)}, when it has certainly stopped",
        )
    elif user and user.fails_over:
        _add_failover_outlook(context, failover, user, node, diagnosis)
    elif user and user.is_removable and user.entry.is_deleting and user.keeps_until < math.inf:
        diagnosis.note(
            "Fencing",
            "it is removed when the storage pool has shut that node out of its volumes, which can "
            f"begin {_when(context, user.keeps_until)}",
        )
    elif pod.metadata.HasField("deletionTimestamp"):
        diagnosis.note(
            "WaitingForNode", "it stays Terminating until the node confirms that it has stopped"
        )
        _suggest_out_of_service(context, node, diagnosis)
    elif fate is UnreachableFate.REPLACED:
        diagnosis.note(
            "WaitingForReplacement",
            "it is deleted as soon as a replacement is available, unless the node returns first"
            + (f"; without a replacement, {eviction_text}" if eviction_text else ""),
        )
    elif fate is UnreachableFate.PINNED and storage.has_local_data(context, pod):
        diagnosis.note(
            "WaitingForNode",
            "it waits for the node without a time limit, because its data is only there",
        )
    elif fate is UnreachableFate.PINNED:
        diagnosis.note(
            "WaitingForNode",
            "it is not replaced, because it may still be running and must never run twice; it "
            "waits for the node without a time limit",
        )
        _suggest_out_of_service(context, node, diagnosis)
    elif eviction_text and (risk := tainteviction.overlap_risk(context.cluster, pod)):
        diagnosis.note(
            "EvictionScheduled",
            f"it may still be running, and gets no replacement yet because {risk}; "
            f"{eviction_text}, unless the node returns first",
        )
        _suggest_out_of_service(context, node, diagnosis)
    elif eviction_text:
        diagnosis.note("EvictionScheduled", f"{eviction_text}, unless the node returns first")
    else:
        diagnosis.note(
            "WaitingForNode",
            f"it stays there without a time limit, because it tolerates {taints.UNREACHABLE}",
        )


def _add_failover_outlook(
    context: DiagnosisContext,
    failover: NodeFailover,
    user: ReplicatedVolumeUser,
    node: core.Node,
    diagnosis: Diagnosis,
) -> None:
    """Add the next step of the failover of a pod with replicated volumes, or what delays it."""
    last = failover.last_to_leave(user)
    never = last.keeps_until == math.inf
    if last is not user and last.keeps_until > context.now:
        leaves = "stays there" if never else f"leaves {_when(context, last.keeps_until)}"
        diagnosis.note(
            "FailoverBlocked",
            f"its failover waits for pod {last.entry.key.name}, which shares a replicated volume "
            f"on that node and {leaves}",
        )
        _suggest_out_of_service(context, node, diagnosis)
    elif never:
        diagnosis.note(
            "FailoverBlocked",
            "it does not fail over, because no other node is Ready, can mount replicated volumes, "
            "and matches its node selector, node affinity, tolerations and colocated claims",
        )
        diagnosis.suggest("bring the node back, or add or uncordon a node that can run the pod")
    elif user.entry.is_deleting and last.keeps_until <= context.now:
        errors = (a.message.status.detachError.message for a in failover.attachments_of(user))
        error = next(filter(None, errors), "")
        diagnosis.note(
            "Fencing",
            "it is replaced as soon as the storage pool has shut that node out of its volumes"
            + (f"; the last attempt failed: {error}" if error else ""),
        )
    else:
        diagnosis.note(
            "FailoverScheduled",
            f"it will fail over {_when(context, last.keeps_until)}, unless the node returns first: "
            "the node is shut out of its replicated volumes, and then the pod is replaced",
        )


def _suggest_out_of_service(
    context: DiagnosisContext, node: core.Node, diagnosis: Diagnosis
) -> None:
    name = node.metadata.name
    if context.may("patch", "nodes", "", name):
        diagnosis.suggest(
            "only if you are sure that the machine is off, declare it out of service; its pods are "
            "then replaced at once",
            f"holdfast taint nodes {name} {taints.OUT_OF_SERVICE}=off:NoExecute",
        )
    else:
        diagnosis.suggest(f"if {name} is off, an administrator can declare it out of service")


def _when(context: DiagnosisContext, timestamp: float) -> str:
    if timestamp >= context.now + 1:
        return f"in {duration(timestamp - context.now)}"
    return "at any moment"
