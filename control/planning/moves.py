"""Finds pods to move so that nodes become more evenly loaded.

Nodes fill up while others are down or have not joined yet, and the scheduler never moves a running
pod. A move is found by placing a replacement on a copy of the scheduler's table while the original
is still there, just as in a real move. It is worthwhile if the source node's load before the move
exceeds the target node's load after it by more than `MARGIN`.

A shape is a set of scheduling requirements that equal pods share. A slot is a node's index in the
scheduler's per-node arrays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
import numpy.typing as npt

from holdfast.api.objects.requests import CPU, MEMORY
from holdfast.control.scheduler.columns import NO_NODE
from holdfast.control.scheduler.placement import PendingPod, PlacementView, place

if TYPE_CHECKING:
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable, PodKey

Floats = npt.NDArray[np.float64]

MARGIN = 0.1
"""The smallest load difference that justifies a move, as a fraction of allocatable resources."""
NODES_TRIED = 4
"""How many of the fullest nodes are tried. The search ends if none of them yields a move."""
PODS_TRIED = 8
"""How many pods of one node are tried, largest first."""
MOVED = "-moved"
"""The name suffix of a simulated replacement pod."""


class PodMove(NamedTuple):
    """A pod, its node, and the node on which its replacement would be placed."""

    pod: PodKey
    source: str
    target: str


def loads(table: NodeTable) -> Floats:
    """Return each slot's load, or -1 for a slot without a node.

    The load is the requested share of CPU or of memory, whichever is higher, from 0 to 1.
    """
    rows = [table.rows[CPU], table.rows[MEMORY]]
    allocatable = table.offered[rows].astype(np.float64)
    used = allocatable - table.free[rows]
    share = np.divide(used, allocatable, out=np.zeros_like(allocatable), where=allocatable > 0)
    node_loads: Floats = np.where(table.node_class == NO_NODE, -1.0, share.max(axis=0))
    return node_loads


def find(
    view: PlacementView, movable: Callable[[PodKey, PodShape], bool], rng: np.random.Generator
) -> Iterator[PodMove | None]:
    """Yield moves, fullest node first, and apply each to the view.

    None is yielded after each failed trial, so that the caller can pause.
    """
    table = view.table
    while True:
        node_loads = loads(table)
        for slot in np.argsort(-node_loads)[:NODES_TRIED]:
            node = table.nodes[slot]
            if node is None:
                continue
            name, move = node.metadata.name, None
            for pod in _candidates(table, name, movable):
                move = _try_move(view, pod, name, float(node_loads[slot]), rng)
                yield move
                if move is not None:
                    break
            if move is not None:
                break
        else:
            return


def _candidates(
    table: NodeTable, node: str, movable: Callable[[PodKey, PodShape], bool]
) -> list[PodKey]:
    largest_allocatable = {
        name: max(1, int(table.offered[table.rows[name]].max())) for name in (CPU, MEMORY)
    }

    def size(item: tuple[PodKey, PodShape]) -> float:
        return max(
            item[1].requests.get(name, 0) / largest for name, largest in largest_allocatable.items()
        )

    sized = [item for item in table.on(node).items() if size(item) > 0]
    ordered = sorted(sized, key=size, reverse=True)
    allowed = (pod for pod, shape in ordered if not pod[1].endswith(MOVED) and movable(pod, shape))
    return list(islice(allowed, PODS_TRIED))


def _try_move(
    view: PlacementView, pod: PodKey, source: str, source_load: float, rng: np.random.Generator
) -> PodMove | None:
    """Try to move a pod off the node `source`. Apply the move to the view if it is worthwhile."""
    table = view.table
    replacement = (pod[0], pod[1] + MOVED)
    place(view, [PendingPod(replacement, "", table.on(source)[pod], table.traits_of(pod))], rng)
    target = table.node_of(replacement)
    if target and target != source and loads(table)[table.slots[target]] < source_load - MARGIN:
        table.forget(pod)
        return PodMove(pod, source, target)
    table.forget(replacement)
    return None
