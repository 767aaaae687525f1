"""Decides on which nodes a DaemonSet's pod belongs, and builds the pod's template for a node.

This follows `NodeShouldRunDaemonPod` and daemonset_util in Kubernetes' controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import Enum

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import affinity, taints
from holdfast.control.controllers.history import LABEL

NETWORK_UNAVAILABLE = "node.kubernetes.io/network-unavailable"


class DaemonFit(Enum):
    """Whether a DaemonSet's pod belongs on a node."""

    RUNS = "runs"
    """The node should run the pod."""
    STAYS = "stays"  # an existing pod keeps running, but none is created
    NOT = "not"
    """The node must not run the pod, and an existing one is deleted."""


def build_template(pod_template: core.PodTemplateSpec, digest: str) -> core.PodTemplateSpec:
    """Return a copy of the pod template, with the DaemonSet tolerations and a revision label.

    `digest` is the revision's hash.
    """
    template_copy = copy_of(pod_template)
    template_copy.metadata.labels[LABEL] = digest
    _add_tolerations(template_copy.spec)
    return template_copy


def pin_to_node(template: core.PodTemplateSpec, node: str) -> core.PodTemplateSpec:
    """Return a copy of the template whose node affinity allows only `node`."""
    template_copy = copy_of(template)
    required = (
        template_copy.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    )
    del required.nodeSelectorTerms[:]
    required.nodeSelectorTerms.add().matchFields.add(
        key=affinity.NAME_FIELD, operator="In", values=[node]
    )
    return template_copy


def fit(spec: core.PodSpec, node: core.Node) -> DaemonFit:
    """Return whether a pod with this spec, as built by `build_template`, belongs on the node."""
    name = node.metadata.name
    if spec.nodeName not in ("", name):
        return DaemonFit.NOT
    if not affinity.matches_node(spec, dict(node.metadata.labels), name):
        return DaemonFit.NOT
    if taints.find_untolerated(node.spec.taints, spec.tolerations) is None:
        return DaemonFit.RUNS
    evicting = taints.find_untolerated(node.spec.taints, spec.tolerations, (taints.NO_EXECUTE,))
    return DaemonFit.STAYS if evicting is None else DaemonFit.NOT


def target_node(pod: core.Pod) -> str:
    """Return the node that a pod is assigned to or pinned to, or "" if there is none."""
    if pod.spec.nodeName:
        return str(pod.spec.nodeName)
    required = pod.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    for term in required.nodeSelectorTerms:
        for field in term.matchFields:
            if field.key == affinity.NAME_FIELD and field.operator == "In":
                return str(field.values[0])
    return ""


def _add_tolerations(spec: core.PodSpec) -> None:
    keys = [(key, taints.NO_EXECUTE) for key in (taints.NOT_READY, taints.UNREACHABLE)]
    keys += [
        (key, taints.NO_SCHEDULE)
        for key in (*taints.PRESSURE_TAINTS.values(), taints.UNSCHEDULABLE)
    ]
    if spec.hostNetwork:
        keys.append((NETWORK_UNAVAILABLE, taints.NO_SCHEDULE))
    remove_where(spec.tolerations, lambda existing: (existing.key, existing.effect) in keys)
    for key, effect in keys:
        spec.tolerations.add(key=key, operator="Exists", effect=effect)
