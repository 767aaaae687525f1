"""Checks the namespace that a copy goes into, before the copy's egress is closed or left open."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.bulk import lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restore.copies import egress
from holdfast.api.features.backups.restore.objects import POD_SPEC_PATHS, RestoreScope
from holdfast.api.features.backups.restore.plan import RestoreAction, RestorePlan
from holdfast.api.objects import network_policy

if TYPE_CHECKING:
    from holdfast.api.client import Client


async def check_egress(client: Client, plan: RestorePlan, scope: RestoreScope) -> None:
    """Raise ApiError if a copy would stay closed against the flag, or would close other pods."""
    created = {item.key for item in plan.with_action(RestoreAction.CREATE)}
    planned = {item.key for item in plan.items}
    for namespace in (new for old, new in scope.namespaces.items() if old != new):
        key = BulkKey(network_policy.RESOURCE, namespace, scope.copied_pods.policy)
        if scope.allows_egress and await lookups.get_existing(client, [key]):
            command = egress.opening_command(scope.copied_pods, namespace)
            message = f"--allow-egress: the copy exists, and is closed. To open it: {command}"
            raise ApiError(Reason.ALREADY_EXISTS, message)
        if key not in created or scope.copied_pods.labels:
            continue
        if other := await _other_workload(client, namespace, planned):
            raise ApiError(
                Reason.ALREADY_EXISTS,
                f"a copy reaches only its namespace and DNS, which would also cut off {other} in"
                f' "{namespace}": choose a namespace without workloads, or add --allow-egress',
            )


async def _other_workload(client: Client, namespace: str, planned: set[BulkKey]) -> str:
    """Return the name of a workload that is not part of the copy, or ""."""
    for resource in POD_SPEC_PATHS:
        for workload in (await client.list(resource, namespace)).objects:
            key = BulkKey(resource, namespace, workload.metadata.name)
            if key not in planned and not workload.metadata.ownerReferences:
                return f"{resource}/{key.name}"
    return ""
