"""Choose the `describe` output for an object's kind, and render it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from importlib import import_module
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from holdfast.api.describe import layout, parts
from holdfast.api.describe.hooks import Page, describers
from holdfast.api.describe.layout import DescribeBlock, Fields, Value
from holdfast.api.describe.related import RelatedObjects
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

CORE_PAGES: Mapping[str, tuple[str, str]] = MappingProxyType(
    {
        "configmaps": ("configs", "describe_config_map"),
        "daemonsets.apps": ("workloads", "daemon_set"),
        "deployments.apps": ("workloads", "deployment"),
        "endpointslices.discovery.k8s.io": ("services", "endpoint_slice"),
        "events": ("configs", "describe_event"),
        "horizontalpodautoscalers.autoscaling": ("autoscalers", "describe_autoscaler"),
        "jobs.batch": ("workloads", "describe_job"),
        "limitranges": ("quotas", "limit_range"),
        "namespaces": ("configs", "describe_namespace"),
        "networkpolicies.networking.k8s.io": ("network_policies", "describe_network_policy"),
        "nodes": ("nodes", "describe_node"),
        "persistentvolumeclaims": ("storage", "describe_claim"),
        "persistentvolumes": ("storage", "describe_volume"),
        "pods": ("pods", "describe_pod"),
        "replicasets.apps": ("workloads", "replica_set"),
        "replicationcontrollers": ("workloads", "replica_set"),
        "resourcequotas": ("quotas", "resource_quota"),
        "secrets": ("configs", "describe_secret"),
        "services": ("services", "describe_service"),
        "storageclasses.storage.k8s.io": ("storage", "storage_class"),
    }
)
"""The core's pages by module and function, so that a command loads only the one that it shows.

A kind that has none here or in a feature gets the generic page.
"""

_WORD_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
_SHOWN_ABOVE = ("metadata", "apiVersion", "kind")  # top-level fields that are not listed in full


def describe(kind: Kind, message: Any, related: RelatedObjects, now: float) -> str:
    """Return the description of an object as text. `now` is in Unix seconds."""
    fields = _page_of(kind.resource)(message, related, now)
    return escapes.escape("\n".join(layout.render(fields)))


def _page_of(resource: str) -> Page:
    if resource not in CORE_PAGES:
        return describers().pages.get(resource, describe_object)
    module, function = CORE_PAGES[resource]
    page: Page = getattr(import_module(f"{__package__}.{module}"), function)
    return page


def describe_object(message: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe any object by its metadata, its other fields and its events."""
    from holdfast.api import codec
    from holdfast.api.describe import workloads

    tree = codec.to_json(message)
    return [
        *parts.metadata_fields(message),
        ("CreationTimestamp", parts.format_time(message.metadata.creationTimestamp)),
        *workloads.configuration_fields(message),
        *((_label(k), _value(v)) for k, v in tree.items() if k not in _SHOWN_ABOVE),
        *workloads.rollout_fields(message),
        ("Events", parts.events_table(related.events, now)),
    ]


def _label(key: str) -> str:
    """Turn "leaseDurationSeconds" into "Lease Duration Seconds"."""
    words = _WORD_BOUNDARY.sub(" ", key)
    return words[:1].upper() + words[1:]


def _value(value: Any) -> Value:
    if isinstance(value, dict):
        return DescribeBlock([(_label(key), _value(item)) for key, item in value.items()])
    if isinstance(value, list):
        if any(isinstance(item, dict | list) for item in value):
            return DescribeBlock([(str(number), _value(item)) for number, item in enumerate(value)])
        return [str(item) for item in value]
    return value if isinstance(value, str) else json.dumps(value)
