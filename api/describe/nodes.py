"""The `describe` output for a Node, in kubectl's layout.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeBlock, DescribeTable, Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds import cells
from holdfast.api.objects import cost, readiness, requests
from holdfast.api.objects.taints import format_taint

RESOURCES = (requests.CPU, requests.MEMORY, requests.STORAGE)


def describe_node(node: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a node with its pods and the resources that they request."""
    info = node.status.nodeInfo
    active = [pod for pod in related.pods if not readiness.pod_finished(pod)]
    return [
        *parts.metadata_fields(node),
        ("CreationTimestamp", parts.format_time(node.metadata.creationTimestamp)),
        ("Taints", [format_taint(taint) for taint in node.spec.taints]),
        ("Unschedulable", parts.format_bool(node.spec.unschedulable).lower()),
        ("Conditions", parts.conditions_table(node.status.conditions)),
        ("Addresses", DescribeBlock([(a.type, a.address) for a in node.status.addresses])),
        ("Capacity", DescribeBlock(parts.quantity_fields(node.status.capacity))),
        ("Allocatable", DescribeBlock(parts.quantity_fields(node.status.allocatable))),
        ("System Info", DescribeBlock(_info(info))),
        ("PodCIDR", node.spec.podCIDR),
        ("PodCIDRs", ",".join(node.spec.podCIDRs)),
        (f"Non-terminated Pods ({len(active)} in total)", _pods(active, now)),
        ("Allocated resources", _allocation_table(node, active)),
        *_cost_fields(node, active),
        ("Events", parts.events_table(related.events, now)),
    ]


def _cost_fields(node: Any, pods: Iterable[Any]) -> Fields:
    """Return the node's price and the part that no pod requests, if it has a price."""
    if (price := cost.node_rate(node)) is None:
        return []
    rates = (cost.pod_rate(pod.spec, node) for pod in pods)
    requested = sum(rate.amount_per_hour for rate in rates if rate)
    unrequested = cost.Rate(max(price.amount_per_hour - requested, 0), price.currency)
    rows = (("Price", price), ("Unrequested", unrequested))
    fields: Fields = [(label, cost.format_hourly_and_monthly(rate)) for label, rate in rows]
    return [("Cost", DescribeBlock(fields))]


def _info(info: Any) -> Fields:
    rows = (
        ("Machine ID", info.machineID),
        ("Kernel Version", info.kernelVersion),
        ("OS Image", info.osImage),
        ("Operating System", info.operatingSystem),
        ("Architecture", info.architecture),
        ("Container Runtime Version", info.containerRuntimeVersion),
        ("Kubelet Version", info.kubeletVersion),
    )
    return [(label, value) for label, value in rows if value]


def _pods(pods: Iterable[Any], now: float) -> DescribeTable:
    rows = []
    for pod in sorted(pods, key=lambda pod: (pod.metadata.namespace, pod.metadata.name)):
        requested, limits = requests.of_pod(pod), requests.total_of(pod.spec, "limits")
        rows.append(
            [
                pod.metadata.namespace,
                pod.metadata.name,
                requests.format_amount(requests.CPU, requested.get(requests.CPU, 0)),
                requests.format_amount(requests.CPU, limits.get(requests.CPU, 0)),
                requests.format_amount(requests.MEMORY, requested.get(requests.MEMORY, 0)),
                requests.format_amount(requests.MEMORY, limits.get(requests.MEMORY, 0)),
                cells.age(pod.metadata.creationTimestamp, now),
            ]
        )
    header = (
        "Namespace",
        "Name",
        "CPU Requests",
        "CPU Limits",
        "Memory Requests",
        "Memory Limits",
        "Age",
    )
    return DescribeTable(header, rows)


def _allocation_table(node: Any, pods: list[Any]) -> DescribeTable:
    """Return the total requests and limits as shares of allocatable. Limits may exceed 100%."""
    allocatable = requests.amounts(node.status.allocatable)
    rows = []
    others = sorted(allocatable.keys() - {*RESOURCES, requests.PODS})
    for resource in (*RESOURCES, *others):
        available = allocatable.get(resource, 0)
        requested = sum(requests.of_pod(pod).get(resource, 0) for pod in pods)
        limit = sum(requests.total_of(pod.spec, "limits").get(resource, 0) for pod in pods)
        rows.append(
            [resource, *(_share(resource, total, available) for total in (requested, limit))]
        )
    return DescribeTable(("Resource", "Requests", "Limits"), rows)


def _share(resource: str, total: int, allocatable: int) -> str:
    """Format an amount with its percentage of the node's allocatable amount."""
    percent = 100 * total // allocatable if allocatable else 0
    return f"{requests.format_amount(resource, total)} ({percent}%)"
