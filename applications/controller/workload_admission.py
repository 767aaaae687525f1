"""Applies the rules of an application's workloads to every client that edits or scales them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import slots
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.cron_jobs import SCHEDULED_SINCE
from holdfast.api.objects.release_marks import RELEASE
from holdfast.api.values import times
from holdfast.applications.model import (
    kinds,
    objects,
    ownership,
    records,
    sole_writers,
    stops,
)
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.batch.v1.batch_pb2 import CronJob
    from holdfast.control.registry.drafts import RegistryView, RequestContext

_DEPLOYMENTS = "deployments.apps"


def _check_second_pod(new: Deployment, old: Deployment | None, context: RequestContext) -> None:
    """Refuse a second pod on a volume, unless the description shows that the program can share."""
    if old is None or not old.spec.replicas <= 1 < new.spec.replicas:
        return
    if slots.is_per_node(new.spec.template):
        return  # Each pod has the volumes of its own node.
    if new.metadata.annotations.get(RELEASE) != old.metadata.annotations.get(RELEASE):
        return  # A release brings its own description.
    view, namespace, key = context.view, old.metadata.namespace, ("Deployment", old.metadata.name)
    release = _release_in_effect(view, old)
    if release is None or (stops.remembered(objects.tree_of(old)) or 0) > 1:
        return
    if view.get("secrets", namespace, records.data_restore_name(release.spec.application)):
        return  # A restore returns the pods that it has taken away.
    spec = release.status.spec
    trees = {
        ("Deployment", entry.key.name): objects.tree_of(entry.message)
        for entry in view.list(_DEPLOYMENTS, namespace)
        if application_in(entry.labels) == ownership.owner_of(spec)
    }
    trees[key] = objects.scaled(objects.tree_of(new), 1)
    if message := sole_writers.second_pod_error(spec, key, trees, new.spec.replicas):
        raise ApiError(Reason.BAD_REQUEST, message)


def _release_in_effect(view: RegistryView, workload: Deployment) -> ApplicationRelease | None:
    namespace, owner = workload.metadata.namespace, application_in(workload.metadata.labels)
    if owner is None:
        return None
    for entry in view.list(kinds.APPLICATIONS, namespace):
        if ownership.owner_of(entry.message.spec) == owner:
            index = f"{namespace}/{entry.key.name}"
            releases = view.by_index(kinds.RELEASES, kinds.APPLICATION_INDEX, index)
            return records.in_effect(records.history(each.message for each in releases))
    return None


def _restart_schedule(new: CronJob, old: CronJob | None, context: RequestContext) -> None:
    """Start a task's schedule anew if it is resumed or changed.

    As with cron, a task that is resumed or given another time waits for its next turn.
    """
    if old is None or application_in(new.metadata.labels) is None:
        return
    is_moved = (new.spec.schedule, new.spec.timeZone) != (old.spec.schedule, old.spec.timeZone)
    if is_moved or (old.spec.suspend and not new.spec.suspend):
        new.metadata.annotations[SCHEDULED_SINCE] = times.time_text(int(context.now))
    elif since := old.metadata.annotations.get(SCHEDULED_SINCE):
        new.metadata.annotations[SCHEDULED_SINCE] = since


def register(admission: AdmissionRegistry) -> None:
    """Add the plugins."""
    admission.add_plugin((_DEPLOYMENTS,), AdmissionPlugin(validate=_check_second_pod))
    admission.add_plugin(("cronjobs.batch",), AdmissionPlugin(mutate=_restart_schedule))
