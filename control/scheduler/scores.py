"""The scheduler's scoring functions. A node's score is a sum of terms that ignore other nodes.

Unlike in Kubernetes' plugins, no term is normalized by the best or worst node, so a placement
changes only one entry of a score vector. The weights give the same order as in Kubernetes:
PreferNoSchedule taints outweigh spreading and preferred node affinity, which outweigh balanced
resource use. A node's pod capacity counts as a resource besides CPU and memory, which spreads pods
that have no requests.

With bin packing (`table.packs`), fuller nodes score higher, and the pods of one owner are spread
over nodes only if their spec asks for that.

A shape is a set of scheduling requirements that equal pods share. A slot is a node's index in the
scheduler's per-node arrays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
import numpy.typing as npt

from holdfast.api.objects import affinity, taints
from holdfast.api.objects.requests import CPU, MEMORY, PODS

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable

Floats = npt.NDArray[np.float64]

SPREAD_WEIGHT = 200.0
PREFERENCE_WEIGHT = 200.0
TAINT_WEIGHT = 300.0
VOLUMES_WEIGHT = 500.0
"""The score of the node with an application's volumes. It outweighs use, images and spread."""
USE_WEIGHT = 100.0
"""The weight of the score for resource use."""
SESSION_WEIGHT = 5.0
"""The score of a node that has a session with the leader, and so can start a pod at once.

It matters while the nodes find a new leader, and only decides between nearly equal nodes.
"""
COUNTED = (CPU, MEMORY, PODS)
"""The resources that count towards the score for resource use, unless bin packing is on."""
IMAGES_WEIGHT = 100.0
IMAGE_MIN, IMAGE_MAX = 23 << 20, 1000 << 20
"""Bounds for image locality, in bytes.

A node gets a score only if the pod's images on it add up to more than IMAGE_MIN. It gets the full
score if they add up to IMAGE_MAX times the number of the pod's containers.
"""
SIZE_CLASSES = 64
PACKED = (CPU, MEMORY)
"""The resources that determine how full a node is for bin packing."""


def static_score(shape: PodShape, node: core.Node, labels: dict[str, str]) -> float:
    """Return the part of the score that depends only on the node's taints and labels."""
    return taint_score(shape, node) + node_affinity_score(shape, node, labels)


def image_locality(shape: PodShape, table: NodeTable) -> dict[int, float]:
    """Return the score, by slot, for the pod's images that a node already has.

    As in the ImageLocality plugin, it grows with their size and is lower for images that few nodes
    have, so that those nodes do not attract all pods.
    """
    weighted_bytes: dict[int, float] = {}
    containers = [*shape.spec.initContainers, *shape.spec.containers]
    for container in containers:
        sizes = table.images.get(container.image, {})
        share = len(sizes) / max(1, len(table))
        for slot, size in sizes.items():
            weighted_bytes[slot] = weighted_bytes.get(slot, 0.0) + size * share
    min_bytes, max_bytes = IMAGE_MIN, IMAGE_MAX * len(containers)
    return {
        slot: IMAGES_WEIGHT * (min(size, max_bytes) - min_bytes) / (max_bytes - min_bytes)
        for slot, size in weighted_bytes.items()
        if size > min_bytes
    }


def taint_score(shape: PodShape, node: core.Node) -> float:
    """Return the penalty for the node's untolerated PreferNoSchedule taints."""
    untolerated_count = sum(
        taint.effect == taints.PREFER_NO_SCHEDULE
        and not taints.is_tolerated(taint, shape.spec.tolerations)
        for taint in node.spec.taints
    )
    return TAINT_WEIGHT / (1 + untolerated_count) - TAINT_WEIGHT


def node_affinity_score(shape: PodShape, node: core.Node, labels: dict[str, str]) -> float:
    """Return the score for the share of the preferred node affinity that the node satisfies."""
    preferences = shape.spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution
    total_weight = sum(preference.weight for preference in preferences)
    if not total_weight:
        return 0.0
    return (
        PREFERENCE_WEIGHT
        * affinity.preferred_weight(shape.spec, labels, node.metadata.name)
        / total_weight
    )


def resource_scores(
    shape: PodShape, table: NodeTable, slots: npt.NDArray[np.intp], pods: int = 1
) -> Floats:
    """Return the resource scores of some nodes, as if each had `pods` more pods of this shape.

    Free and balanced nodes score higher, or full nodes with bin packing.
    """
    resources = PACKED if table.packs else COUNTED
    rows = np.array([[table.rows[resource]] for resource in resources])
    requested = np.array([[shape.requests.get(resource, 0)] for resource in resources], np.float64)
    allocatable = np.maximum(table.offered[rows, slots], 1).astype(np.float64)
    free_share = (table.free[rows, slots] - pods * requested) / allocatable
    np.clip(free_share, 0.0, 1.0, out=free_share)
    if table.packs:
        full: Floats = USE_WEIGHT * (len(resources) - free_share.sum(axis=0))
        return full
    balance = 1.0 - np.abs(free_share[0] - free_share[1]) / 2
    scores: Floats = USE_WEIGHT * (free_share.sum(axis=0) / len(COUNTED) + balance)
    return scores


def resource_score(shape: PodShape, table: NodeTable, slot: int) -> float:
    """Return `resource_scores` for a single node, without numpy's overhead for small arrays."""
    free_shares = []
    for resource in PACKED if table.packs else COUNTED:
        row = table.rows[resource]
        allocatable = max(1, int(table.offered[row, slot]))
        free_share = (int(table.free[row, slot]) - shape.requests.get(resource, 0)) / allocatable
        free_shares.append(min(1.0, max(0.0, free_share)))
    if table.packs:
        return USE_WEIGHT * (len(free_shares) - sum(free_shares))
    balance = 1.0 - abs(free_shares[0] - free_shares[1]) / 2
    return USE_WEIGHT * (sum(free_shares) / len(COUNTED) + balance)


def spread_score(count: int) -> float:
    """Return the score of a node that already has `count` pods of the same owner."""
    return SPREAD_WEIGHT / (1 + count)


def size_class(shape: PodShape, table: NodeTable) -> int:
    """Return a pod's size as a fraction of the largest node, in units of 1/`SIZE_CLASSES`."""
    max_share = 0.0
    for resource in PACKED:
        largest = int(table.offered[table.rows[resource]].max())
        max_share = max(max_share, shape.requests.get(resource, 0) / max(1, largest))
    return min(SIZE_CLASSES, round(SIZE_CLASSES * max_share))
