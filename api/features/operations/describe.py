"""The `describe` output for Operations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeBlock, Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.operations import operations
from holdfast.api.kinds import cells

if TYPE_CHECKING:
    from holdfast.api.describe.hooks import Describers
    from holdfast.api.operations.v1.operations_pb2 import (
        Operation,
        OperationPodStatus,
    )


def describe_operation(obj: Operation, related: RelatedObjects, now: float) -> Fields:
    """Describe an Operation with each pod's result and output."""
    spec, status = obj.spec, obj.status
    return [
        *parts.metadata_fields(obj),
        ("Action", operations.action_text(spec)),
        ("Selector", cells.selector(spec.selector)),
        ("Pod Names", list(spec.podNames)),
        ("Creator", status.creator.username),
        ("Parallelism", str(spec.parallelism)),
        ("Deadline", f"{spec.activeDeadlineSeconds}s, and {spec.timeoutSeconds}s for each pod"),
        ("Failure Policy", spec.failurePolicy),
        ("Respects Budgets", parts.format_bool(operations.disrupts(spec))),
        ("Phase", status.phase),
        ("Message", operations.summary(status)),
        *parts.run_times(status),
        ("Pods", DescribeBlock([(target.name, _pod_block(target)) for target in status.pods])),
        ("Events", parts.events_table(related.events, now)),
    ]


def _pod_block(target: OperationPodStatus) -> DescribeBlock:
    fields: Fields = [("Result", operations.result_text(target))]
    if target.container:
        fields.append(("Container", f"{target.container} on node {target.node}"))
    fields += parts.run_times(target)
    if lines := operations.output_lines(target):
        fields.append(("Output", lines))
    return DescribeBlock(fields)


def register(describers: Describers) -> None:
    """Add the pages of this feature."""
    describers.pages[operations.RESOURCE] = describe_operation
