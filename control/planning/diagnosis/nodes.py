"""The health rule of nodes: why one runs no pods, or takes no new ones.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import PurePath
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import (
    RecoveryStep,
    disk_usage_step,
    repair_step,
    replacement_step,
    shell_line,
)
from holdfast.api.objects import conditions, readiness, requests, taints, unreachable
from holdfast.api.objects.node_network import CLONES, DIVERGED, NETPROXY_DOWN
from holdfast.api.objects.storage import claims
from holdfast.control.cache.indexes import NODE
from holdfast.control.planning.candidates import SYSTEM_TAINT_PREFIXES
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import DiagnosisContext, detail_suffix
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState, reason_code
from holdfast.system.network import ip_families
from holdfast.system.packages.outside_programs import RUNTIME_ROOT
from holdfast.system.text.phrases import format_count, join_first

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key

FULL = 0.95
"""The fraction of an allocatable resource that pods must request for the node to count as full."""
JOINING_S = 60.0
"""How long a new node may take to become ready."""
_CLAIMS_SHOWN_MAX = 5
_PODS_SHOWN_MAX = 3
_CONDITION_HINTS = {
    "DiskPressure": "free some space on its disk, or make the disk larger",
    "MemoryPressure": "give its pods memory requests and limits, or add memory",
    "PIDPressure": "find the pod that leaks processes, or lower the setting pod_max_pids",
}
_SIGNAL_DIRECTORIES = {"nodefs": "/var/lib/holdfast/node", "imagefs": RUNTIME_ROOT}
"""A directory on the file system that each kind of eviction signal measures."""


def stranded_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterator[CacheEntry]:
    """Yield the unfinished pods of a node if it is not ready."""
    if not readiness.node_ready(entry.message):
        pods = context.by_index("pods", NODE, entry.key.name)
        yield from (pod for pod in pods if not readiness.pod_finished(pod.message))


def is_in_maintenance(context: DiagnosisContext, name: str) -> bool:
    """Return whether a node is being rebooted or upgraded as planned."""
    return any(applies(context, name) for applies in context.rules.maintenance)


def has_pressure(node: core.Node) -> bool:
    """Return whether a node is short of memory, disk space or process IDs."""
    reported = node.status.conditions
    return any(item.status == "True" and item.type.endswith("Pressure") for item in reported)


def absent_nodes(context: DiagnosisContext) -> dict[Key, core.Node]:
    """Return the nodes, readable or not, that take no pods because of a fault or maintenance.

    It reads all nodes, so call it through `context.once`.
    """
    return {
        entry.key: entry.message
        for entry in context.cluster.list("nodes")
        if not readiness.node_ready(entry.message)
        or (entry.message.spec.taints and has_pressure(entry.message))
        or (entry.message.spec.unschedulable and is_in_maintenance(context, entry.key.name))
    }


def node(context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]) -> Diagnosis:
    """Check a node's conditions, its taints and how full it is."""
    message: core.Node = entry.message
    diagnosis, name = check_conditions(context, message), entry.key.name
    _check_clones(message, diagnosis)
    if message.spec.unschedulable:
        hint = "uncordon it when its maintenance is over"
        diagnosis.note(
            "Cordoned", "it is cordoned, so it takes no new pods", hint, f"holdfast uncordon {name}"
        )
    if context.is_brief:
        return diagnosis
    for taint in message.spec.taints:
        set_by_user = taint.key == taints.OUT_OF_SERVICE or not taint.key.startswith(
            SYSTEM_TAINT_PREFIXES
        )
        if set_by_user and taint.effect != taints.PREFER_NO_SCHEDULE:
            removal = shlex.quote(f"{taint.key}:{taint.effect}-")
            diagnosis.note(
                "Tainted",
                f"it takes only pods that tolerate its taint {taints.format_taint(taint)}",
                "if the taint is no longer wanted, remove it",
                f"holdfast taint nodes {name} {removal}",
            )
    generic.add_warnings(context, entry, diagnosis)
    diagnosis.summary = "it is ready and takes pods"
    if context.may("list", "pods"):  # the sums cover every namespace
        _check_usage(context, message, diagnosis)
    return diagnosis


def check_conditions(context: DiagnosisContext, node: core.Node) -> Diagnosis:
    """Return the problems that a node's conditions report, beginning with its readiness."""
    diagnosis = Diagnosis()
    _check_readiness(context, node, diagnosis)
    for condition in node.status.conditions:
        if condition.type == DIVERGED:
            _check_divergence(node, condition, diagnosis)
        elif condition.type != "Ready" and condition.status == "True":
            is_known = condition.type.endswith(("Pressure", "Unavailable"))
            is_over = condition.message.startswith(taints.SHORTAGE_OVER)
            diagnosis.report(
                reason_code(condition.type, "NodeCondition"),
                f"it reports {condition.type}{detail_suffix(condition.message)}"
                + _evicted_suffix(context, node, condition),
                "" if is_over else _CONDITION_HINTS.get(condition.type, ""),
                state=ProblemState.LASTING if is_known else ProblemState.NOTICE,
                since=condition.lastTransitionTime.seconds,
                detail=f"{condition.type}: {condition.message}",
                blocks=False,
                steps=_condition_steps(node.metadata.name, condition),
            )
    return diagnosis


def _check_divergence(node: core.Node, state: core.NodeCondition, diagnosis: Diagnosis) -> None:
    if state.status != "True" or not readiness.node_ready(node):
        return
    name = node.metadata.name
    diagnosis.report(
        DIVERGED,
        f"it does not run what the cluster has on record: {state.message}",
        steps=[
            repair_step(name, "restart its container runtime and its programs"),
            RecoveryStep("if that does not help, reboot the machine", ("systemctl reboot",), name),
        ],
        since=state.lastTransitionTime.seconds,
        blocks=False,
    )


def _evicted_suffix(
    context: DiagnosisContext, node: core.Node, shortage: core.NodeCondition
) -> str:
    """Name the pods that were evicted during a shortage, which are those that took most."""
    if shortage.type not in taints.PRESSURE_TAINTS:
        return ""
    began_at = shortage.lastTransitionTime.seconds - 1  # The times are rounded.
    names = sorted(
        f"{pod.key.namespace}/{pod.key.name}"
        for pod in context.by_index("pods", NODE, node.metadata.name)
        if (target := readiness.condition(pod.message.status.conditions, conditions.DISRUPTION))
        if target.reason == conditions.BY_NODE and target.lastTransitionTime.seconds >= began_at
    )
    return f"; it has evicted {join_first(names, _PODS_SHOWN_MAX)}" if names else ""


def _condition_steps(name: str, condition: core.NodeCondition) -> list[RecoveryStep]:
    if condition.reason == NETPROXY_DOWN:
        return [repair_step(name, "start netproxy")]
    # The message of DiskPressure begins with the eviction signal.
    file_system, _, measure = condition.message.partition(" ")[0].partition(".")
    if usual := _SIGNAL_DIRECTORIES.get(file_system):
        directory = condition.message.partition(taints.ON_DISK)[2].partition(";")[0] or usual
        return [disk_usage_step(PurePath(directory), name, of_inodes=measure == "inodesFree")]
    return []


def _check_readiness(context: DiagnosisContext, node: core.Node, diagnosis: Diagnosis) -> None:
    ready = readiness.condition(node.status.conditions, "Ready")
    created_at = node.metadata.creationTimestamp.seconds
    agent_hint = (
        "check that the machine is up, that `holdfast node` runs and reaches a control node"
    )
    steps = [repair_step(node.metadata.name)]
    if ready is None:
        diagnosis.report(
            "NotReady",
            "its agent has never reported its state",
            agent_hint,
            since=created_at,
            detail="it has not reported its status",
            steps=steps,
        )
    elif ready.status != "True":
        age = context.ago(ready.lastTransitionTime.seconds)
        if ready.status == "Unknown":
            text = f"its agent does not answer; it was marked as not ready {age}"
            is_long = context.now >= ready.lastTransitionTime.seconds + unreachable.TOLERATION_S
            if is_long and unreachable.is_down(node):
                steps.append(_removal_step(context, node.metadata.name))
            text += detail_suffix(ready.message)
            diagnosis.report("Unreachable", text, agent_hint, steps=steps)
        else:
            hint = "run `holdfast check` on that machine"
            text = f"it became not ready {age}{detail_suffix(ready.message)}"
            diagnosis.report("NotReady", text, hint, steps=steps)
        detail = ready.message or ready.reason or f"its Ready condition is {ready.status}"
        diagnosis.update(since=ready.lastTransitionTime.seconds, detail=detail)
    if diagnosis.problems and context.now < created_at + JOINING_S:
        diagnosis.update("NotReady", state=ProblemState.IN_PROGRESS, label="Joining")


def _check_clones(node: core.Node, diagnosis: Diagnosis) -> None:
    listed = node.metadata.annotations.get(CLONES, "")
    if not (listed and (addresses := [*filter(ip_families.canonical_address, listed.split(","))])):
        return
    token = ("holdfast token create --uses=1 --print-join-command",)
    steps = [
        RecoveryStep(f"to make {addresses[0]} a new node, run the output of this there", token),
        RecoveryStep("run the printed command, or turn the clone off", (), addresses[0]),
    ]
    ready = readiness.condition(node.status.conditions, "Ready")
    if ready is not None and ready.status == "Unknown":
        steps.append(replacement_step(node.metadata.name, addresses[0]))
    cause = f"a clone of its machine at {' and at '.join(addresses)} is kept from running anything"
    diagnosis.report("NodeCloned", cause, steps=steps, topic="clone", blocks=False)


def _removal_step(context: DiagnosisContext, name: str) -> RecoveryStep:
    """Return the step that gives a machine up, together with the volumes on it."""
    volumes = (each.message for each in context.by_index(claims.VOLUMES, NODE, name))
    references = (volume.spec.claimRef for volume in volumes if claims.is_builtin(volume))
    held = join_first(sorted(f"{r.namespace}/{r.name}" for r in references), _CLAIMS_SHOWN_MAX)
    command = shell_line("holdfast", "leave", "--dead", name)
    return RecoveryStep(
        "if the machine is gone for good, remove it",
        (f"{command} --delete-data" if held else command,),
        erases=f"the data of the claims {held}" if held else f"the Node {name}",
    )


def _check_usage(context: DiagnosisContext, node: core.Node, diagnosis: Diagnosis) -> None:
    pods = [each.message for each in context.by_index("pods", NODE, node.metadata.name)]
    pods = [pod for pod in pods if not readiness.pod_finished(pod)]
    used: Counter[str] = Counter()
    for pod in pods:
        used.update(requests.of_pod(pod))
    used[requests.PODS] = len(pods)
    shares = []
    for resource, quantity in sorted(node.status.allocatable.items()):
        allocatable = requests.amount(resource, quantity.string)
        if not allocatable:
            continue
        if used[resource] >= FULL * allocatable:
            amounts = [
                requests.format_amount(resource, each) for each in (used[resource], allocatable)
            ]
            diagnosis.note(
                "NodeFull", f"it is full: its pods request {' of '.join(amounts)} {resource}"
            )
        if resource in (requests.CPU, "memory"):
            shares.append(f"{used[resource] / allocatable:.0%} of its {resource}")
    diagnosis.summary = f"it is ready and has {format_count(len(pods), 'pod')}"
    if pods and shares:
        diagnosis.summary += f"; requested: {' and '.join(shares)}"
