"""Keeps a restored workload from waiting for something that was over before its backup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping

from holdfast.api import codec, kinds
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import exclusions
from holdfast.api.features.backups.restore.objects import JsonObject, annotation
from holdfast.api.objects import dependencies


def record(key: BulkKey, tree: JsonObject, objects: Mapping[BulkKey, JsonObject]) -> None:
    """List in `tree` the completed Jobs, and the other met dependencies that do not come back."""
    is_workload = key.resource in dependencies.WORKLOADS.values()
    if not is_workload or not annotation(objects[key], dependencies.STATUS):
        return
    workload = codec.from_json(kinds.message_of(key.resource), objects[key])[0]
    status = dependencies.status_of(workload) or dependencies.DependencyStatus()
    has_started, met = status.started and not status.pending, []
    for item in dependencies.of(workload):
        target = BulkKey(item.resource, key.namespace, item.name)
        is_gone = (
            target not in objects
            or exclusions.reason_to_skip(target, objects) == exclusions.HAPPENED
        )
        if item.completion in status.completed or (has_started and is_gone):
            met.append(str(item.node))
    if met:
        tree["metadata"]["annotations"][dependencies.MET_EARLIER] = ",".join(dict.fromkeys(met))
