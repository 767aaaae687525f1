"""The `describe` output for ConfigMaps, Secrets, Namespaces and Events, in kubectl's layout.

Each function takes the object to describe (`obj`), its related objects such as Events, and the
Unix time. It returns (label, value) pairs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe import parts, quotas
from holdfast.api.describe.layout import DescribeBlock, Fields, block
from holdfast.api.describe.related import RelatedObjects


def describe_config_map(obj: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a ConfigMap. Binary data is shown by size only."""
    texts = [(key, value.splitlines()) for key, value in sorted(obj.data.items())]
    return [
        *parts.metadata_fields(obj),
        ("Data", DescribeBlock(list(texts))),
        ("BinaryData", _sizes(obj.binaryData)),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_secret(obj: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a Secret by its keys and their sizes, never its values."""
    return [
        *parts.metadata_fields(obj),
        ("Type", obj.type),
        ("Data", _sizes(obj.data)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _sizes(data: Any) -> DescribeBlock:
    return block((key, f"{len(value)} bytes") for key, value in sorted(data.items()))


def describe_namespace(obj: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a Namespace with its status, resource quotas and limit ranges."""
    return [
        *parts.metadata_fields(obj),
        ("Status", obj.status.phase),
        ("Conditions", parts.conditions_table(obj.status.conditions)),
        ("Resource Quotas", quotas.describe_quotas(related.quotas)),
        ("Resource Limits", quotas.describe_limit_ranges(related.ranges)),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_event(obj: Any, _related: RelatedObjects, _now: float) -> Fields:
    """Describe an Event."""
    involved = obj.involvedObject
    prefix = f"{involved.namespace}/" if involved.namespace else ""
    return [
        *parts.name_fields(obj),
        ("Type", obj.type),
        ("Reason", obj.reason),
        ("Message", obj.message),
        ("Involved Object", f"{involved.kind} {prefix}{involved.name}"),
        ("Count", str(obj.count or 1)),
        ("First Seen", parts.format_time(obj.firstTimestamp)),
        ("Last Seen", parts.format_time(obj.lastTimestamp)),
        ("From", " ".join(filter(None, (obj.source.component, obj.source.host)))),
    ]
