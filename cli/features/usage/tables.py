"""The tables of `holdfast top`, with kubectl's columns and units (millicores and MiB).

Each `Used` message holds the usage of one node or pod. The wide format adds disk and network usage,
which kubectl does not show. Unknown usage is marked as such and sorts last.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.describe.table import Table
from holdfast.api.objects import requests
from holdfast.api.rpc.v1 import usage_pb2 as wire

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

UNKNOWN = "<unknown>"
_NODE = ["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"]
_NODE_WIDE = ["DISK(bytes)", "DISK(%)", "RECEIVED/s", "SENT/s"]
_POD = ["NAME", "CPU(cores)", "MEMORY(bytes)"]
_POD_WIDE = ["DISK(bytes)", "RECEIVED/s", "SENT/s"]
_TOTAL_SEPARATOR = "________"


def node_table(
    items: Iterable[wire.Used], sizes: Mapping[str, dict[str, int]], order: str, *, wide: bool
) -> Table:
    """Return the header and rows for nodes.

    `sizes` maps each node's name to the resource amounts that count as 100%. `order` is "cpu" or
    "memory" to sort by usage, or "" to sort by name.
    """
    header = _NODE + (_NODE_WIDE if wide else [])
    rows = []
    for used in _sort_usage(items, order):
        if not used.HasField("amounts"):
            rows.append([used.name] + [UNKNOWN] * (len(header) - 1))
            continue
        amounts, size = used.amounts, sizes.get(used.name, {})
        row = [
            used.name,
            _millicores(amounts),
            _percentage(amounts.cpu_micros, size.get(requests.CPU, 0) * 1000),
            _mebibytes(amounts.memory_bytes),
            _percentage(amounts.memory_bytes, size.get(requests.MEMORY, 0)),
        ]
        if wide:
            share = _percentage(amounts.disk_bytes, size.get(requests.STORAGE, 0))
            row += [_mebibytes(amounts.disk_bytes), share, *_traffic(amounts)]
        rows.append(row)
    return header, rows


def size(node: core.Node, *, whole: bool) -> dict[str, int]:
    """Return a node's allocatable resources, or with `whole` its capacity."""
    return requests.amounts(node.status.capacity if whole else node.status.allocatable)


def pod_table(
    items: Sequence[wire.Used],
    order: str,
    *,
    wide: bool,
    namespaces: bool,
    containers: bool,
    total: bool,
) -> Table:
    """Return the header and rows for pods.

    `order` is as for `node_table`. `namespaces` adds a NAMESPACE column, `containers` prints one
    row for each container, and `total` adds a row with the sum.
    """
    prefix_headers = ["NAMESPACE"] * namespaces + ["POD"] * containers
    header = [*prefix_headers, *_POD, *(_POD_WIDE if wide else [])]
    rows = []
    for used in _sort_usage(items, order):
        prefix_cells = [used.namespace] * namespaces + [used.name] * containers
        parts = _sort_usage(used.containers, order) if containers and used.containers else [used]
        rows += [[*prefix_cells, part.name, *_usage_cells(part, wide=wide)] for part in parts]
    if total:
        blank = [""] * (len(prefix_headers) + 1)
        rows.append(blank + [_TOTAL_SEPARATOR] * (len(header) - len(blank)))
        rows.append(blank + _usage_cells(wire.Used(amounts=_sum(items)), wide=wide))
    return header, rows


def _usage_cells(usage: wire.Used | wire.ContainerUsage, *, wide: bool) -> list[str]:
    if not usage.HasField("amounts"):
        return [UNKNOWN] * (len(_POD) - 1 + len(_POD_WIDE) * wide)
    amounts = usage.amounts
    cells = [_millicores(amounts), _mebibytes(amounts.memory_bytes)]
    return [*cells, _mebibytes(amounts.disk_bytes), *_traffic(amounts)] if wide else cells


def _sum(items: Iterable[wire.Used]) -> wire.Amounts:
    total = wire.Amounts()
    for used in items:
        for field, value in used.amounts.ListFields():
            setattr(total, field.name, getattr(total, field.name) + value)
    return total


def _sort_usage(items: Iterable[Any], order: str) -> list[Any]:
    """Sort by name, or by descending usage of the resource `order`."""
    ordered = sorted(items, key=lambda used: (getattr(used, "namespace", ""), used.name))
    if order == "cpu":
        ordered.sort(key=lambda used: used.amounts.cpu_micros, reverse=True)
    elif order == "memory":
        ordered.sort(key=lambda used: used.amounts.memory_bytes, reverse=True)
    return ordered


def _millicores(amounts: wire.Amounts) -> str:
    """Format CPU usage in millicores, rounded up."""
    return f"{-(-amounts.cpu_micros // 1000)}m"


def _mebibytes(count: int) -> str:
    return f"{count >> 20}Mi"


def _traffic(amounts: wire.Amounts) -> list[str]:
    return [f"{count >> 10}Ki" for count in (amounts.received_bytes_s, amounts.sent_bytes_s)]


def _percentage(amount: int, total: int) -> str:
    return f"{100 * amount // total}%" if total else "0%"
