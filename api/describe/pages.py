"""Choose the `describe` output for an object's kind, and render it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from holdfast.api import escapes
from holdfast.api.describe import (
    autoscalers,
    configs,
    generic,
    ingresses,
    layout,
    network_policies,
    nodes,
    pods,
    quotas,
    services,
    storage,
    workloads,
)
from holdfast.api.describe.layout import Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.backups import describe as backups
from holdfast.api.features.federation import describe as federation
from holdfast.api.features.federation import placement_describe as placements
from holdfast.api.features.objectives import describe as objectives
from holdfast.api.features.operations import describe as operations

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

Page = Callable[[Any, RelatedObjects, float], Fields]
"""A function that describes one object, given its related objects and the Unix time."""

PAGES: Mapping[str, Page] = MappingProxyType(
    {
        "backups.holdfast.dev": backups.describe_backup,
        "configmaps": configs.describe_config_map,
        "daemonsets.apps": workloads.daemon_set,
        "deployments.apps": workloads.deployment,
        "endpointslices.discovery.k8s.io": services.endpoint_slice,
        "events": configs.describe_event,
        "horizontalpodautoscalers.autoscaling": autoscalers.describe_autoscaler,
        "ingresses.networking.k8s.io": ingresses.describe_ingress,
        "jobs.batch": workloads.describe_job,
        "limitranges": quotas.limit_range,
        "namespaces": configs.describe_namespace,
        "networkpolicies.networking.k8s.io": network_policies.describe_network_policy,
        "nodes": nodes.describe_node,
        "federationmembers.holdfast.dev": federation.describe_member,
        "operations.holdfast.dev": operations.describe_operation,
        "persistentvolumeclaims": storage.describe_claim,
        "persistentvolumes": storage.describe_volume,
        "placements.holdfast.dev": placements.describe_placement,
        "pods": pods.describe_pod,
        "replicasets.apps": workloads.replica_set,
        "replicationcontrollers": workloads.replica_set,
        "resourcequotas": quotas.resource_quota,
        "secrets": configs.describe_secret,
        "servicelevelobjectives.holdfast.dev": objectives.describe_objective,
        "services": services.describe_service,
        "storageclasses.storage.k8s.io": storage.storage_class,
    }
)
"""The kinds with a dedicated page. Every other kind gets the generic page and needs no entry."""


def describe(kind: Kind, message: Any, related: RelatedObjects, now: float) -> str:
    """Return the description of an object as text. `now` is in Unix seconds."""
    fields = PAGES.get(kind.resource, generic.describe_object)(message, related, now)
    return escapes.escape("\n".join(layout.render(fields)))
