"""The `describe` output for ResourceQuotas and LimitRanges, alone and in a Namespace.

The layout is kubectl's.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeBlock, DescribeTable, Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.values import quantity

_LIMITS = (
    ("Min", "min"),
    ("Max", "max"),
    ("Default Request", "defaultRequest"),
    ("Default Limit", "default"),
    ("Max Limit/Request Ratio", "maxLimitRequestRatio"),
)


_SCOPES = {
    "Terminating": "pods with an active deadline",
    "NotTerminating": "pods without an active deadline",
    "BestEffort": "pods without resource requests",
    "NotBestEffort": "pods with resource requests",
}


def resource_quota(obj: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a ResourceQuota with its usage and hard limits."""
    return [
        *parts.metadata_fields(obj),
        *_scope_fields(obj),
        ("Resources", _usage_table(obj)),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_quotas(objects: Iterable[Any]) -> DescribeBlock:
    """Describe the ResourceQuotas of a namespace."""
    return DescribeBlock(
        [
            (
                quota.metadata.name,
                DescribeBlock([*_scope_fields(quota), ("Used", _usage_table(quota))]),
            )
            for quota in objects
        ]
    )


def _scope_fields(quota: Any) -> Fields:
    """Return the "Scopes" field of a ResourceQuota, if it has scopes."""
    terms = [
        " ".join(filter(None, (term.scopeName, term.operator, ",".join(term.values))))
        for term in quota.spec.scopeSelector.matchExpressions
    ]
    scopes = sorted(quota.spec.scopes)
    if not scopes and not terms:
        return []
    explanations = [f"* {_SCOPES[scope]}" for scope in scopes if scope in _SCOPES]
    return [("Scopes", [", ".join([*scopes, *terms]), *explanations])]


def _usage_table(quota: Any) -> DescribeTable:
    used = {name: item.string for name, item in quota.status.used.items()}
    hard = sorted(quota.status.hard.items())
    rows = [[name, used.get(name, "0"), item.string] for name, item in hard]
    return DescribeTable(("Resource", "Used", "Hard"), rows)


def limit_range(obj: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a LimitRange."""
    return [
        *parts.metadata_fields(obj),
        ("Limits", describe_limit_ranges([obj])),
        ("Events", parts.events_table(related.events, now)),
    ]


def describe_limit_ranges(objects: Iterable[Any]) -> DescribeTable:
    """Return a table of the LimitRanges' constraints, with a row per type and resource."""
    header = ("Type", "Resource", *(title for title, _ in _LIMITS))
    return DescribeTable(header, [row for range_object in objects for row in _rows(range_object)])


def _rows(range_object: Any) -> Iterator[list[str]]:
    for limit in range_object.spec.limits:
        tables = [getattr(limit, field) for _, field in _LIMITS]
        for name in sorted({name for table in tables for name in table}):
            values = [table.get(name) for table in tables]
            texts = ["-" if value is None else quantity.canonical(value.string) for value in values]
            yield [limit.type, name, *texts]
