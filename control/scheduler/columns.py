"""Groups similar nodes so that a scheduling rule is evaluated once per group.

Nodes are grouped by class (see `NodeClass`) and by label values. Most nodes of a cluster are alike
in both, so a rule runs once for each group and numpy broadcasts the result.

A slot is a node's index in the scheduler's per-node arrays. A label's column is such an array, with
an integer code for each node's value of that label. It is built when a pod first refers to the
label.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import numpy as np
import numpy.typing as npt

from holdfast.api.objects.pods import volume_fills

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

NO_NODE = 0
"""The node class of an empty slot."""
COLUMNS_MAX = 64
"""The most labels that have a column. The least recently used column is dropped."""
ABSENT = 0
"""The code for a node that does not have the label."""

Codes = npt.NDArray[np.int64]
Slots = npt.NDArray[np.intp]
NodeClass = tuple[bool, bool, tuple[tuple[str, str, str], ...]]
"""A node's `unschedulable` flag, whether it fills volumes, and its taints."""


class NodeClasses:
    """Numbers the node classes from 1. `examples` holds one node of each, starting with class 1.

    There is one class for each `NodeClass` ever seen. These are few, because administrators set
    their parts.
    """

    def __init__(self) -> None:
        self.examples: list[core.Node] = []
        self._numbers: dict[NodeClass, int] = {}

    def of(self, node: core.Node) -> int:
        """Return the number that identifies a node's class, and assign one to a new class."""
        taints = tuple((taint.key, taint.value, taint.effect) for taint in node.spec.taints)
        fills_volumes = volume_fills.FEATURE in node.status.declaredFeatures
        node_class = (node.spec.unschedulable, fills_volumes, taints)
        number = self._numbers.get(node_class)
        if number is None:
            self.examples.append(node)
            number = self._numbers[node_class] = len(self.examples)
        return number


class LabelColumns:
    """For each label in use, an array with every slot's value encoded as an integer.

    `labels` holds each slot's labels. It is shared with the node table, which calls `changed` after
    every change.
    """

    def __init__(self, labels: Sequence[dict[str, str]]) -> None:
        self._labels = labels
        self._codes: dict[str, dict[str, int]] = {}
        self._columns: dict[str, Codes] = {}

    def __len__(self) -> int:
        return len(self._labels)

    def changed(self, slot: int) -> None:
        """Update the columns after a slot's labels have changed."""
        for key, column in self._columns.items():
            if slot < len(column):
                column[slot] = self._code(key, slot)

    def equal(self, key: str, value: str) -> npt.NDArray[np.bool_]:
        """Return a mask of the slots whose label `key` has this value."""
        column = self.codes(key)
        mask: npt.NDArray[np.bool_] = column == self._codes[key].get(value, -1)
        return mask

    def groups(self, keys: Sequence[str] | None, slots: Slots) -> tuple[Slots, Slots]:
        """Group `slots` by their values of the labels `keys`. If `keys` is None, each is alone.

        Return one representative of each group, as an index into `slots`, and each slot's group.
        """
        if keys is None:
            singletons = np.arange(len(slots))
            return singletons, singletons
        joined = np.zeros(len(slots), np.int64)
        for key in keys:
            codes = self.codes(key)[slots]
            _, joined = np.unique(joined * (len(self._codes[key]) + 1) + codes, return_inverse=True)
        _, first, group = np.unique(joined, return_index=True, return_inverse=True)
        return first, group

    def codes(self, key: str) -> Codes:
        """Return every slot's code for a label, or `ABSENT`. Do not modify the array."""
        column = self._columns.pop(key, None)
        if column is None or len(column) != len(self._labels):
            self._codes[key] = {}
            column = np.array(
                [self._code(key, slot) for slot in range(len(self._labels))], np.int64
            )
        self._columns[key] = column
        if len(self._columns) > COLUMNS_MAX:
            oldest = next(iter(self._columns))
            del self._columns[oldest], self._codes[oldest]
        return column

    def _code(self, key: str, slot: int) -> int:
        value = self._labels[slot].get(key)
        if value is None:
            return ABSENT
        codes = self._codes[key]
        return codes.setdefault(value, len(codes) + 1)
