"""Compare the incrementally kept order of a list with one that is sorted from scratch."""

from __future__ import annotations

import random

import pytest

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.cache import CacheEntry
from holdfast.control.dashboard.ordering import RUN_ROWS, RowOrder
from holdfast.control.dashboard.tables import TableQuery
from holdfast.control.store.commands import Key
from holdfast.control.verbs.selection import RequestSelection

COLUMNS = {column.name: column for column in kinds.by_resource("pods").columns}
EXPECTED_ORDER = {
    "": lambda pod: 0,
    "Age": lambda pod: -pod.metadata.creationTimestamp.seconds,
    "Node": lambda pod: int(pod.spec.nodeName.removeprefix("node-")),
}


def random_entry(rng):
    key, pod = Key("pods", rng.choice("ab"), f"web-{rng.randrange(3 * RUN_ROWS)}"), core.Pod()
    pod.metadata.creationTimestamp.seconds = rng.randrange(1, 100)
    pod.metadata.labels["tier"] = rng.choice(("front", "front", "back"))
    pod.spec.nodeName = f"node-{rng.randrange(20)}"
    return CacheEntry(key, 1, 1, pod, b"")


@pytest.mark.parametrize("column", EXPECTED_ORDER)
def test_the_order_follows_changes(column):
    rng = random.Random(1)
    entries = {entry.key: entry for entry in (random_entry(rng) for _ in range(3 * RUN_ROWS))}
    selection = RequestSelection(TableQuery("pods", "", "", "", "", -1), None)
    order = RowOrder(selection, "web front", COLUMNS.get(column))
    list(order.load([entries[key] for key in sorted(entries)], 100))
    for time_s in range(100, 1100):
        entry = random_entry(rng)
        entries[entry.key] = entry
        if rng.random() < 0.3:
            del entries[entry.key]
        order.update(entry.key, entries.get(entry.key), time_s)
    matching = [key for key in entries if entries[key].message.metadata.labels["tier"] == "front"]
    expected = sorted(matching, key=lambda key: (EXPECTED_ORDER[column](entries[key].message), key))
    assert len(order) > RUN_ROWS
    assert order.keys(0, len(order)) == expected
