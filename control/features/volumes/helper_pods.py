"""Builds the idle pods that make a node mount a volume, so that its agent can reach the files.

A helper claim gets a new volume, and a helper pod mounts it. Both are in kube-system, so they use
no quota of the namespace that they work for, and its users cannot change them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects import taints
from holdfast.control.controllers.reconcile import NOTHING, ClusterView, Decision, WriteAction
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

VOLUME = "data"
"""The name of the volume in the pod."""
IMAGE = "localhost/holdfast-pause:1"


def build_idle_pod(metadata: ObjectMeta, claim: str, node: str = "") -> core.Pod:
    """Return a pod that only mounts a claim. If it is given a node, it tolerates every taint."""
    pod = core.Pod(metadata=metadata)
    spec = pod.spec
    spec.automountServiceAccountToken = False
    spec.enableServiceLinks = False
    spec.terminationGracePeriodSeconds = 1
    if node:
        spec.nodeName = node
        spec.tolerations.add(operator="Exists")
    spec.volumes.add(name=VOLUME).volumeSource.persistentVolumeClaim.claimName = claim
    container = spec.containers.add(name="pause", image=IMAGE, imagePullPolicy="Never")
    container.volumeMounts.add(name=VOLUME, mountPath="/data")
    return pod


def has_mounted(pod: core.Pod) -> bool:
    """Return whether a pod's node has mounted its volumes.

    A node with another sandbox image lacks `IMAGE`, which it notices only after it has mounted.
    """
    return pod.status.phase == "Running" or any(
        container.state.waiting.reason == "ErrImageNeverPull"
        for container in pod.status.containerStatuses
    )


def is_stranded(view: ClusterView, pod: core.Pod) -> bool:
    """Return whether the pod's node is unreachable."""
    node = view.get("nodes", "", pod.spec.nodeName)
    return node is not None and any(t.key == taints.UNREACHABLE for t in node.message.spec.taints)


def forced_deletion(entry: CacheEntry[core.Pod]) -> Decision:
    """Delete a stranded idle pod without its node, lest it keep its volume attached for ever."""
    if entry.is_deleting and not entry.message.metadata.deletionGracePeriodSeconds:
        return NOTHING
    return Decision([WriteAction(Intent.deletion_of(entry)._replace(grace_period_s=0))])


def is_shared(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the claim asks for a volume that several nodes can mount at once."""
    return any(mode.endswith("Many") for mode in claim.spec.accessModes)


def make_writable(helper: core.PersistentVolumeClaim) -> None:
    """Let a helper claim write to a replicated volume that its final claim may only read."""
    if is_shared(helper):
        helper.spec.accessModes[:] = ["ReadWriteMany"]
