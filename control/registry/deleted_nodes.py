"""Keeps the deletion of a Node from harming a machine that still runs.

A live Node is replaced by an equal one with a new UID in a single write, because any gap would let
controllers remove its pods, routes, keys and attachments. The replacement has the annotation
`DELETED_AT` until the agent's next heartbeat. If none comes, the node lifecycle controller finishes
the deletion.

A Node that is really deleted leaves a tombstone for each of its pod CIDRs, so there is at most one
for each block of the pod ranges. If it registers again, it gets its CIDRs, labels and taints back.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import cost, readiness, taints
from holdfast.api.objects.storage import csi
from holdfast.api.values import times
from holdfast.control.access.node_certificates import all_revoked_at, has_joined_since
from holdfast.control.registry.drafts import Draft, RequestContext
from holdfast.control.store.commands import ANY, Key, StoreWrite

DELETED_AT = "holdfast.dev/deleted-at"
"""The annotation of a deleted Node whose agent has yet to show that it is alive."""
TOMBSTONES = "~deletednodes"
"""The internal resource. A row's name is a pod CIDR, and it holds a node's name, a newline and a
Node with what is restored.
"""
SILENT_S_MAX = 60.0
"""How long a silent node counts as live while the leader does not declare it lost."""


def live_until(node: core.Node) -> float:
    """Return the Unix time until which deleting a Node only replaces it, or 0 if it never does."""
    ready = readiness.condition(node.status.conditions, "Ready")
    is_retired = node.spec.unschedulable or taints.is_out_of_service(node)
    if ready is None or is_retired or taints.is_dead(node) or not _has_agent(node):
        return 0.0
    silent_since: float = ready.lastTransitionTime.seconds
    return silent_since + SILENT_S_MAX if ready.status == "Unknown" else math.inf


def replacement(old: core.Node, revision: int, context: RequestContext) -> Draft | None:
    """Return the draft that replaces a live Node, or None if the Node is to be deleted."""
    name = old.metadata.name
    if (
        context.caller.is_controller
        or old.metadata.finalizers
        or live_until(old) <= context.now
        or _is_revoked(name, context)
    ):
        return None
    new, key = copy_of(old), Key("nodes", "", name)
    new.metadata.uid = context.ids.uid()
    new.metadata.annotations[DELETED_AT] = times.time_text(int(context.now))
    writes = [StoreWrite(key, new.SerializeToString(deterministic=True), revision)]
    if entry := context.view.get(csi.NODES, "", name):  # It would be collected as garbage.
        csi_node = copy_of(entry.message)
        for owner in csi_node.metadata.ownerReferences:
            owner.uid = new.metadata.uid if owner.uid == old.metadata.uid else owner.uid
        data = csi_node.SerializeToString(deterministic=True)
        writes.append(StoreWrite(entry.key, data, entry.revision))
    warning = (
        f"node {name} returns if its agent is running: to remove it, run `holdfast leave` on it,"
        " or drain it before you delete it"
    )
    return Draft(key, tuple(writes), warnings=(warning,))


def tombstones(old: core.Node, context: RequestContext) -> list[StoreWrite]:
    """Return the writes that remember a deleted Node. Of a cordoned one, they keep the CIDRs."""
    name = old.metadata.name
    if not _has_agent(old) or _is_revoked(name, context):
        return []
    kept = core.Node()
    if not old.spec.unschedulable:
        kept.metadata.labels.update(old.metadata.labels)
        kept.spec.taints.extend(taint for taint in old.spec.taints if _is_lasting(taint))
        for key, value in old.metadata.annotations.items():
            if key == cost.PRICE or "holdfast.dev/" not in key:
                kept.metadata.annotations[key] = value
    data = f"{name}\n".encode() + kept.SerializeToString(deterministic=True)
    return [StoreWrite(Key(TOMBSTONES, "", block), data, ANY) for block in old.spec.podCIDRs]


def restore(new: core.Node, context: RequestContext) -> list[str]:
    """Give a node that registers again its labels and taints, and return its earlier pod CIDRs."""
    name = new.metadata.name
    prefix = f"{name}\n".encode()
    rows = [row for row in context.view.list(TOMBSTONES) if row.data.startswith(prefix)]
    # Labels grant access, as to the gateway's keys, so another machine must not inherit them.
    if (
        rows
        and context.caller.node == name
        and not has_joined_since(context.view, name, rows[0].revision)
    ):
        kept = core.Node.FromString(rows[0].data.removeprefix(prefix))
        new.metadata.MergeFrom(kept.metadata)
        merged = {(t.key, t.effect): copy_of(t) for t in (*new.spec.taints, *kept.spec.taints)}
        del new.spec.taints[:]
        new.spec.taints.extend(merged.values())
    return [row.key.name for row in rows]


def forget(blocks: Iterable[str], context: RequestContext) -> list[StoreWrite]:
    """Return the writes that delete the tombstones of these pod CIDRs."""
    keys = (Key(TOMBSTONES, "", block) for block in dict.fromkeys(blocks))
    return [StoreWrite(key, None, ANY) for key in keys if context.view.get(*key)]


def _has_agent(node: core.Node) -> bool:
    return bool(node.status.nodeInfo.kubeletVersion)


def _is_revoked(name: str, context: RequestContext) -> bool:
    return all_revoked_at(context.view, name) is not None


def _is_lasting(taint: core.Taint) -> bool:
    """Return whether a taint is a setting, as opposed to a report of the node's state."""
    return taint.key != taints.LEASE_OVER and not taint.key.startswith("node.kubernetes.io/")
