"""Choose the `describe` output for an object's kind, and render it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from holdfast.api import escapes
from holdfast.api.describe import (
    autoscalers,
    configs,
    generic,
    layout,
    network_policies,
    nodes,
    pods,
    quotas,
    services,
    storage,
    workloads,
)
from holdfast.api.describe.hooks import Page, describers
from holdfast.api.describe.related import RelatedObjects

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

CORE_PAGES: Mapping[str, Page] = MappingProxyType(
    {
        "configmaps": configs.describe_config_map,
        "daemonsets.apps": workloads.daemon_set,
        "deployments.apps": workloads.deployment,
        "endpointslices.discovery.k8s.io": services.endpoint_slice,
        "events": configs.describe_event,
        "horizontalpodautoscalers.autoscaling": autoscalers.describe_autoscaler,
        "jobs.batch": workloads.describe_job,
        "limitranges": quotas.limit_range,
        "namespaces": configs.describe_namespace,
        "networkpolicies.networking.k8s.io": network_policies.describe_network_policy,
        "nodes": nodes.describe_node,
        "persistentvolumeclaims": storage.describe_claim,
        "persistentvolumes": storage.describe_volume,
        "pods": pods.describe_pod,
        "replicasets.apps": workloads.replica_set,
        "replicationcontrollers": workloads.replica_set,
        "resourcequotas": quotas.resource_quota,
        "secrets": configs.describe_secret,
        "services": services.describe_service,
        "storageclasses.storage.k8s.io": storage.storage_class,
    }
)
"""The core's pages. A kind that has none here or in a feature gets the generic page."""


def describe(kind: Kind, message: Any, related: RelatedObjects, now: float) -> str:
    """Return the description of an object as text. `now` is in Unix seconds."""
    page = CORE_PAGES.get(kind.resource) or describers().pages.get(kind.resource)
    fields = (page or generic.describe_object)(message, related, now)
    return escapes.escape("\n".join(layout.render(fields)))
