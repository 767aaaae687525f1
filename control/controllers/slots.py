"""Gives the pods of a Deployment their slots (`api.objects.slots`), and each slot its claims.

The ReplicaSets of a Deployment share its slots. The Deployment controller only says how many pods
each has. A ReplicaSet that grows takes the slots that are empty before those that another one still
fills, and one that shrinks first gives up those that another one has taken over. So a rollout
goes from slot to slot, in either order of stopping and starting.

Nothing here deletes a claim (I14).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.messages import copy_of
from holdfast.api.objects import affinity, readiness, run_states, slots, surge, taints
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.run_states import PodRun
from holdfast.api.objects.storage import claims, size_limits
from holdfast.api.objects.task_templates import dns_label
from holdfast.api.rollout.status import revision_of
from holdfast.control.cache.indexes import CLAIM, OWNER
from holdfast.control.controllers import file_handovers
from holdfast.control.controllers.daemonset.nodes import target_node
from holdfast.control.controllers.reconcile import WriteAction
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Node, Pod, PodTemplateSpec
    from holdfast.control.controllers.reconcile import ClusterView


class SlotTable:
    """The slots of a Deployment for one of its templates, which must have some."""

    def __init__(
        self, view: ClusterView, deployment: Deployment, template: PodTemplateSpec
    ) -> None:
        self._view, self._deployment, self._template = view, deployment, template
        self.is_per_node = slots.is_per_node(template)
        self._pods = [
            (owner.message, pod.message)
            for owner in view.by_index("replicasets.apps", OWNER, deployment.metadata.uid)
            for pod in view.by_index("pods", OWNER, owner.message.metadata.uid)
        ]

    def slot_of(self, pod: Pod) -> str:
        """Return the slot that a pod fills, or ""."""
        return target_node(pod) if self.is_per_node else slots.number_of(pod)

    @cached_property
    def wanted(self) -> Sequence[str]:
        """The slots that should have a pod, in the order in which they get one.

        A node that takes no new pod, as during a short outage, counts while it has one (I11). If
        no node counts, one stands in, so that the scheduler says why the pod cannot run.
        """
        if not self.is_per_node:
            numbers = (str(n) for n in itertools.count(1) if str(n) not in self._ended)
            return [*itertools.islice(numbers, self._deployment.spec.replicas)]
        filled = {pod.spec.nodeName for _, pod in self._pods if readiness.pod_active(pod)}
        matching = [name for name in self._nodes if self.matches(name) and name not in self._ended]
        found = [name for name in matching if name in filled or self._is_open(name)]
        return found or matching[:1] or [*self._nodes][:1]

    def matches(self, name: str) -> bool:
        """Return whether a node meets the template's constraints."""
        node = self._nodes.get(name)
        spec = self._template.spec
        return node is not None and affinity.matches_node(spec, node.metadata.labels, name)

    def free_for(self, replica_set: ReplicaSet, staying: Collection[str]) -> list[str]:
        """Return the slots in which a ReplicaSet may start a pod now, the best first.

        `staying` names its pods that await no replacement.
        """
        uid, own, busy = replica_set.metadata.uid, set(), set()
        for owner, pod in self._pods:
            if owner.metadata.uid == uid and pod.metadata.name in staying:
                own.add(self.slot_of(pod))
            elif may_run(self._view, pod):
                busy.add(self.slot_of(pod))
        free = [slot for slot in self.wanted if slot not in own]
        if self.is_per_node:
            free = [slot for slot in free if self._is_open(slot) or slot not in busy]
        if not surge.may_surge(self._deployment):
            return [slot for slot in free if slot not in busy]
        return sorted(free, key=busy.__contains__)

    def deletion_order(self, replica_set: ReplicaSet, names: Collection[str]) -> list[str]:
        """Return some pods of a ReplicaSet in the order in which it gives up their slots."""
        uid, positions = replica_set.metadata.uid, {s: i for i, s in enumerate(self.wanted)}
        taken_over = {
            self.slot_of(pod)
            for owner, pod in self._pods
            if owner.metadata.uid != uid and readiness.pod_active(pod) and readiness.pod_ready(pod)
        }

        def rank(pod: Pod) -> tuple[bool, bool, bool, int]:
            slot = self.slot_of(pod)
            can_return = slot in positions and (not self.is_per_node or self._is_open(slot))
            is_ready = readiness.pod_ready(pod)
            return can_return, slot not in taken_over, is_ready, positions.get(slot, 0)

        chosen = (pod for _, pod in self._pods if pod.metadata.name in names)
        return [pod.metadata.name for pod in sorted(chosen, key=rank)]

    def templates_for(
        self,
        template: PodTemplateSpec,
        chosen: Sequence[str],
        hostname_prefix: str,
        kept: Iterable[tuple[Pod, Collection[str]]],
    ) -> list[PodTemplateSpec]:
        """Return the template of a pod in each of some slots. A prefix gives them host names.

        A pod takes over the files of the `file_handovers.predecessors` that had its slot.
        """
        predecessors = {self.slot_of(each[0]): each for each in kept}
        patterns = slots.claim_patterns(template.metadata.annotations)
        templates = [copy_of(template) for _ in chosen]
        taken: set[str] = set()
        for own, slot in zip(templates, chosen, strict=True):
            if self.is_per_node:
                affinity.require_node(own.spec, slot)
            else:
                own.metadata.labels[slots.SLOT_LABEL] = slot
            if hostname_prefix:
                own.spec.hostname = dns_label(f"{hostname_prefix}-{slot}")
            for volume in own.spec.volumes:
                source = volume.volumeSource.persistentVolumeClaim
                if pattern := patterns.get(source.claimName):
                    source.claimName = self._claim_for(slot, source.claimName, pattern, taken)
                    taken.add(source.claimName)
            if slot in predecessors:
                file_handovers.take_over(self._view, own, *predecessors[slot])
        return templates

    def _claim_for(self, slot: str, first: str, pattern: str, taken: Collection[str]) -> str:
        """A node gets the claim whose data it has, or else the first that no node has."""
        if not self.is_per_node:
            return slots.claim_name(first, pattern, int(slot))
        listed = self._view.list(claims.CLAIMS, self._deployment.metadata.namespace)
        existing = (first, *slots.further_claims(pattern, (each.key.name for each in listed)))
        nodes = {name: self._node_of_claim(name) for name in existing}
        numbered = (slots.claim_name(first, pattern, number) for number in itertools.count(1))
        unused = (name for name in numbered if not nodes.get(name) and name not in taken)
        return next(itertools.chain((name for name in nodes if nodes[name] == slot), unused))

    def _node_of_claim(self, name: str) -> str:
        view, namespace = self._view, self._deployment.metadata.namespace
        if (claim := view.get(claims.CLAIMS, namespace, name)) is None:
            return ""
        volume = view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        users = (each.message for each in view.by_index("pods", CLAIM, f"{namespace}/{name}"))
        candidates = (
            node_of(volume.message) if volume else "",
            *(target_node(pod) for pod in users if not readiness.pod_finished(pod)),
            claim.message.metadata.annotations.get(claims.SELECTED_NODE, ""),
        )
        return next(filter(None, candidates), "")

    @cached_property
    def _nodes(self) -> dict[str, Node]:
        found = {entry.key.name: entry.message for entry in self._view.list("nodes")}
        return dict(sorted(found.items()))

    @cached_property
    def _ended(self) -> set[str]:
        """The slots whose pods have ended by themselves, and are not replaced."""
        if run_states.was_started_again(self._deployment):
            return set()
        return {
            self.slot_of(pod)
            for owner, pod in self._pods
            if revision_of(owner) == revision_of(self._deployment)
            if run_states.pod_state(pod).run is PodRun.ENDED
        }

    def _is_open(self, name: str) -> bool:
        node, tolerations = self._nodes[name], self._template.spec.tolerations
        is_tainted = taints.find_untolerated(node.spec.taints, tolerations) is not None
        return readiness.node_ready(node) and not (node.spec.unschedulable or is_tainted)


def may_run(view: ClusterView, pod: Pod) -> bool:
    """Return whether the successor of a pod has to wait for it, if the two must not overlap.

    A lost node never confirms the end of an evicted pod. The rules of its volumes hold anyway.
    """
    if readiness.pod_finished(pod):
        return False
    if not pod.metadata.HasField("deletionTimestamp"):
        return True
    node = view.get("nodes", "", pod.spec.nodeName)
    return node is not None and not taints.is_dead(node.message)


def claim_creations(
    view: ClusterView, replica_set: ReplicaSet, templates: Iterable[PodTemplateSpec]
) -> Iterator[WriteAction]:
    """Yield the creation of each missing claim of some new pods, as a likeness of the first slot's.

    A first claim that is not the application's own has no likenesses.
    """
    original, namespace = replica_set.spec.template, replica_set.metadata.namespace
    if not slots.has_slots(original):
        return
    firsts = {v.name: v.volumeSource.persistentVolumeClaim.claimName for v in original.spec.volumes}
    for volume in (volume for each in templates for volume in each.spec.volumes):
        name = volume.volumeSource.persistentVolumeClaim.claimName
        first = view.get(claims.CLAIMS, namespace, firsts.get(volume.name, ""))
        if first is None or view.get(claims.CLAIMS, namespace, name) is not None:
            continue
        if application_in(first.labels) == application_in(original.metadata.labels):
            claim = _likeness(first.message, name)
            yield WriteAction(Intent(IntentVerb.CREATE, claims.CLAIMS, namespace, name, claim))


def _likeness(first: PersistentVolumeClaim, name: str) -> PersistentVolumeClaim:
    claim = PersistentVolumeClaim()
    claim.metadata.name, claim.metadata.namespace = name, first.metadata.namespace
    claim.metadata.labels.update(first.metadata.labels)
    if size := first.metadata.annotations.get(size_limits.NOMINAL_SIZE):
        claim.metadata.annotations[size_limits.NOMINAL_SIZE] = size
    claim.spec.accessModes.extend(first.spec.accessModes)
    claim.spec.resources.CopyFrom(first.spec.resources)
    if first.spec.HasField("storageClassName"):
        claim.spec.storageClassName = first.spec.storageClassName
    return claim
