"""Gives the pods of a Compose service's Job the files of its previous run.

Docker starts the same container again. Here a new Job of the same name replaces the one that has
finished or was stopped, whose pods are orphaned if its configuration is the same. Each stays until
its files have moved.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.messages import copy_of
from holdfast.api.objects import config_hashes, run_states
from holdfast.api.objects.rules.jobs import NAME_LABEL
from holdfast.api.objects.run_states import CONFIG_HASH
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import file_handovers
from holdfast.control.controllers.job.pods import TRACKED

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def successors(view: ClusterView, job: Job, template: PodTemplateSpec) -> list[PodTemplateSpec]:
    """Return a template for each pod of the previous run whose files no new pod has asked for."""
    if not (orphans := _orphans(view, job)):
        return []
    taken, templates = run_states.superseded(_own_pods(view, job)), []
    unchanged = [each.name for each in config_hashes.services_in(template.spec)]
    for pod in (entry.message for entry in orphans):
        if pod.metadata.uid not in taken and _has_files_for(pod, job):
            templates.append(copy_of(template))
            file_handovers.take_over(view, templates[-1], pod, unchanged)
    return templates


def useless(view: ClusterView, job: Job, *, has_ended: bool) -> list[CacheEntry[Pod]]:
    """Return the pods of the previous run whose files have moved, or never will."""
    if job.metadata.HasField("deletionTimestamp") or not (orphans := _orphans(view, job)):
        return []
    emptied = run_states.superseded(filter(run_states.has_run, _own_pods(view, job)))
    return [
        each
        for each in orphans
        if has_ended
        or each.message.metadata.uid in emptied
        or not _has_files_for(each.message, job)
    ]


def must_stay(job: Job, pod: Pod) -> bool:
    """Return whether a pod of a service that is being stopped has files for the next run."""
    return job.spec.suspend and CONFIG_HASH in pod.metadata.annotations and bool(pod.spec.nodeName)


def halt(view: ClusterView, pod: Pod) -> None:
    """Change a pod so that it is stopped, and its Job does not count it."""
    file_handovers.apply_event(view, run_states.RunEvent.STOP, pod)
    pod.metadata.finalizers[:] = [each for each in pod.metadata.finalizers if each != TRACKED]


def _orphans(view: ClusterView, job: Job) -> list[CacheEntry[Pod]]:
    if CONFIG_HASH not in job.spec.template.metadata.annotations:
        return []
    return [
        entry
        for entry in view.list("pods", job.metadata.namespace)
        if not entry.owner and entry.labels.get(NAME_LABEL) == job.metadata.name
        if run_states.is_of_earlier_run(entry.message) and not entry.is_deleting
    ]


def _own_pods(view: ClusterView, job: Job) -> list[Pod]:
    return [entry.message for entry in view.by_index("pods", OWNER, job.metadata.uid)]


def _has_files_for(pod: Pod, job: Job) -> bool:
    wanted = job.spec.template.metadata.annotations.get(CONFIG_HASH)
    return run_states.has_run(pod) and pod.metadata.annotations.get(CONFIG_HASH) == wanted
