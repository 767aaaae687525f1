"""Decides when the pods on an unreachable node lose their replicated volumes.

A failover has three steps, which the node lifecycle controller takes. Each is visible in the API
before the next begins, so the node may return, or the leader change, between any two.

1. The pod is evicted. From then on it never runs again, even if its node returns.
2. Its VolumeAttachments are deleted without the node's consent. The attacher calls the driver,
   which shuts the node out of the volumes.
3. When the attachments are gone, the pod is force-deleted, which lets its replacement start.

All pods on a node share a volume's attachment, so step 2 waits until all of them are terminating.
Step 1 waits too, because stopping a pod that cannot be replaced only does harm.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import affinity, owners, readiness, taints
from holdfast.api.objects.storage import claims, colocation, csi, fencing, replicated
from holdfast.control.controllers import tainteviction
from holdfast.control.controllers.tainteviction import DefaultTolerations, UnreachableFate

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


class ReplicatedVolumeUser(NamedTuple):
    """An unfinished pod with replicated volumes on an unreachable node."""

    entry: CacheEntry[core.Pod]
    fails_over: bool
    is_removable: bool
    """Whether step 3 applies. It also frees the claims of a deleted pod that has no controller."""
    attachments: tuple[str, ...]
    """The names of its replicated volumes' VolumeAttachments, whether or not they exist."""
    keeps_until: float
    """Until when it keeps its volumes for its own sake, in Unix seconds. It may be infinite."""


class NodeFailover:
    """The use of replicated volumes on one unreachable node, at one moment."""

    def __init__(
        self,
        view: ClusterView,
        node: core.Node,
        defaults: DefaultTolerations = tainteviction.DEFAULTS,
        replaced: Container[str] = (),
    ) -> None:
        """`replaced` has the UIDs of pods that a forecast treats as being deleted already."""
        self._view = view
        users = _users(view, node, defaults, replaced)
        self.users = {user.entry.message.metadata.uid: user for user in users}
        """The users by their pod's UID."""
        self._by_attachment: dict[str, list[ReplicatedVolumeUser]] = {}
        for user in self.users.values():
            for name in user.attachments:
                self._by_attachment.setdefault(name, []).append(user)

    def last_to_leave(self, user: ReplicatedVolumeUser) -> ReplicatedVolumeUser:
        """Return the user whose `keeps_until` is the time of this one's failover.

        That is the user itself, unless another keeps one of its volumes for longer.
        """
        last, pending, seen = user, list(user.attachments), set(user.attachments)
        while pending:
            for other in self._by_attachment[pending.pop()]:
                if other.keeps_until > last.keeps_until:
                    last = other
                if other.fails_over and not other.entry.is_deleting:  # It waits in the same way.
                    pending += [name for name in other.attachments if name not in seen]
                    seen.update(other.attachments)
        return last

    def attachments_of(self, user: ReplicatedVolumeUser) -> list[CacheEntry]:
        """Return the attachments through which the user may still be writing."""
        entries = (self._view.get(csi.ATTACHMENTS, "", name) for name in user.attachments)
        return [entry for entry in entries if entry is not None]

    def to_detach(self, now: float) -> Iterator[CacheEntry]:
        """Yield the attachments to take from the node now."""
        for name, users in self._by_attachment.items():
            entry = self._view.get(csi.ATTACHMENTS, "", name)
            if entry is None or any(not u.entry.is_deleting or u.keeps_until > now for u in users):
                continue
            if not entry.is_deleting or csi.ON_NODE in entry.message.metadata.finalizers:
                yield entry


def _users(
    view: ClusterView, node: core.Node, defaults: DefaultTolerations, replaced: Container[str]
) -> Iterator[ReplicatedVolumeUser]:
    for entry in view.by_index("pods", "spec.nodeName", node.metadata.name):
        pod: core.Pod = entry.message
        volumes = list(tainteviction.claimed_volumes(view, pod))
        attachments = tuple(
            csi.attachment_name(volume, node.metadata.name)
            for _, volume in volumes
            if volume is not None and replicated.is_replicated(volume)
        )
        if not attachments or readiness.pod_finished(pod):
            continue
        fate = tainteviction.unreachable_fate(view, pod, node)
        fails_over = fate is UnreachableFate.FAILED_OVER
        until = tainteviction.failover_at(pod, node)
        is_leaving = entry.is_deleting or pod.metadata.uid in replaced
        if not is_leaving and not (fails_over and _has_destination(view, pod)):
            evicted_at = tainteviction.due_at(pod, node, fate, defaults)
            until = math.inf if evicted_at is None else max(until, evicted_at)
        is_bare = owners.controller_of(pod.metadata) is None
        is_removable = fails_over or (is_bare and fencing.is_fenced_by_storage(pod, volumes))
        yield ReplicatedVolumeUser(entry, fails_over, is_removable, attachments, until)


def _has_destination(view: ClusterView, pod: core.Pod) -> bool:
    """Return whether a Ready node has the driver, and labels and taints that admit the pod.

    Free resources do not count, because a pending replacement can preempt pods or get a new node.
    """
    tied_to = _colocated_data_nodes(view, pod)
    for entry in view.list("nodes"):
        node: core.Node = entry.message
        csi_node = view.get(csi.NODES, "", entry.key.name)
        if (
            (not tied_to or entry.key.name in tied_to)
            and csi_node is not None
            and csi.find_node_driver(csi_node.message, replicated.DRIVER) is not None
            and readiness.node_ready(node)
            and taints.find_untolerated(node.spec.taints, pod.spec.tolerations) is None
            and affinity.matches_node(pod.spec, dict(node.metadata.labels), entry.key.name)
        ):
            return True
    return False


def _colocated_data_nodes(view: ClusterView, pod: core.Pod) -> set[str]:
    """Return the nodes with the local volumes that the pod's claims are colocated with."""
    peers = (
        view.get(claims.CLAIMS, pod.metadata.namespace, name)
        for claim, _ in tainteviction.claimed_volumes(view, pod)
        for name in colocation.peers(claim.metadata.annotations)
    )
    volumes = (view.get(claims.VOLUMES, "", peer.message.spec.volumeName) for peer in peers if peer)
    return {node_of(volume.message) for volume in volumes if volume} - {""}
