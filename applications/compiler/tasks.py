"""Compile what Swarm gives to the tasks of a service: their places, slots and placeholders.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import slots, task_templates, templates
from holdfast.applications.compiler.context import selecting
from holdfast.applications.model import descriptions, task_values
from holdfast.applications.model.slots import kind_of, patterns_of

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PodSpec, TopologySpreadConstraint
    from holdfast.applications.compiler.context import PodDraft

_NODE = "kubernetes.io/hostname"
_MORE_THAN_ANY_CLUSTER = 1_000_000


def compile_tasks(pod: PodDraft) -> None:
    """Add the annotations of a pod whose variables are known."""
    service, spec, kind = pod.service, pod.compilation.spec, kind_of(pod.service)
    if pod.compilation.facts.is_portable:
        if kind or service.HasField("templates"):
            reason = "only `holdfast deploy` can run a global service or fill in placeholders"
            pod.compilation.refuse(pod.key, reason)
        return
    if kind and descriptions.is_lasting(service):
        pod.annotations[slots.SLOTS] = kind
        if patterns := patterns_of(spec, service):
            pod.annotations[slots.SLOT_CLAIMS] = slots.format_claims(patterns)
    if not service.HasField("templates"):
        return
    hostname = service.templates.hostname
    texts = {name: value.decode(errors="replace") for name, value in pod.variables.items()}
    used = {name: {*task_templates.placeholders_in(text)} for name, text in texts.items()}
    everywhere = {*task_templates.placeholders_in(hostname)}.union(*used.values())
    constants = task_values.constants(spec.name, pod.name, service.annotations, everywhere)
    known = {*constants, *task_templates.OF_POD}
    variables = sorted(name for name in used if used[name] & known)
    own = task_templates.PodTemplates(hostname, variables, constants)
    pod.annotations[task_templates.TEMPLATES] = own.annotation()


def place(pod: PodDraft, spec: PodSpec, *, may_overlap: bool) -> None:
    """Add a service's placement to a pod that is otherwise complete.

    If an old and a new pod `may_overlap`, the limit counts each version by itself. Otherwise the
    new pod would find no node while every one has its share.
    """
    placement = pod.service.placement
    required = spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    if placement.constraints:
        for term in required.nodeSelectorTerms or [required.nodeSelectorTerms.add()]:
            term.matchExpressions.extend(placement.constraints)
    labels = [*placement.spreadLabels]
    # Otherwise the scheduler would keep the volumes of all slots on one node, like any others.
    if pod.service.templates.numbered and slots.SLOT_CLAIMS in pod.annotations:
        labels.append(_NODE)
    for label in dict.fromkeys(labels):
        _spread(pod, spec, label, 1, "ScheduleAnyway").matchLabelKeys.append(templates.HASH_LABEL)
    if placement.maxPerNode:
        limit = _spread(pod, spec, _NODE, placement.maxPerNode, "DoNotSchedule")
        # With too few domains the emptiest counts as 0, which makes the skew a limit.
        limit.minDomains = _MORE_THAN_ANY_CLUSTER
        if may_overlap:
            limit.matchLabelKeys.append(templates.HASH_LABEL)


def _spread(
    pod: PodDraft, spec: PodSpec, label: str, skew: int, action: str
) -> TopologySpreadConstraint:
    return spec.topologySpreadConstraints.add(
        topologyKey=label,
        maxSkew=skew,
        whenUnsatisfiable=action,
        labelSelector=selecting(pod.selector),
    )
