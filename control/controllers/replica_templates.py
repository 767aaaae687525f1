"""Gives each new pod of a ReplicaSet what its template cannot have.

That is a host name, a restart limit that can change, init containers that run only once, and the
files of a pod that has stopped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import completion, kept_pods, readiness
from holdfast.api.objects.replica_settings import RUN_ONCE, STABLE_HOSTNAMES
from holdfast.control.controllers import file_handovers
from holdfast.control.controllers.ended_replicas import deployment_of, was_started_again
from holdfast.control.controllers.pod_tally import ReplicaState

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.controllers.scale_down import Groups

_PREFIX_MAX = 52
"""With a hyphen and any number of replicas, the host name is still a DNS label."""


def waits_for_first_pod(view: ClusterView, replica_set: ReplicaSet, groups: Groups) -> bool:
    """Return whether further pods must wait, because what runs only once has not finished."""
    return (
        RUN_ONCE in replica_set.spec.template.metadata.annotations
        and any(group.active for group in groups)
        and not _has_initialized(view, replica_set, groups)
    )


def tailored(
    view: ClusterView,
    replica_set: ReplicaSet,
    template: PodTemplateSpec,
    groups: Groups,
    count: int,
) -> list[PodTemplateSpec] | None:
    """Return the templates of at most `count` new pods, or None if all get `template` as it is."""
    entry = deployment_of(view, replica_set)
    settings = entry.message.metadata.annotations if entry else {}
    once, limit = template.metadata.annotations.get(RUN_ONCE), settings.get(completion.MAX_RESTARTS)
    has_name = template.spec.hostname or template.spec.hostnameOverride or template.spec.hostNetwork
    is_numbered = settings.get(STABLE_HOSTNAMES) == "true" and not has_name
    kept = []
    if entry and STABLE_HOSTNAMES in settings:
        kept = file_handovers.predecessors(view, entry.message, replica_set.spec.template)
    if not (once or limit or is_numbered or kept):
        return None
    template = copy_of(template)
    if limit:
        template.metadata.annotations[completion.MAX_RESTARTS] = limit
    if once and _has_initialized(view, replica_set, groups):
        remove_where(template.spec.initContainers, lambda each: each.name in once.split(","))
    elif once:
        count = min(count, 1)
    templates = [copy_of(template) for _ in range(count)]
    if entry and is_numbered:
        taken = {pod.spec.hostname for pod in _pods(view, replica_set, groups)}
        kept_names = filter(None, (pod.spec.hostname for pod, _ in kept))
        names = itertools.chain(kept_names, _hostnames(entry.message, replica_set))
        for each in templates:
            each.spec.hostname = next(name for name in names if name not in taken)
            taken.add(each.spec.hostname)
    for each, (pod, unchanged) in zip(templates, kept, strict=False):
        file_handovers.take_over(view, each, pod, unchanged)
    return templates


def _hostnames(deployment: Deployment, replica_set: ReplicaSet) -> Iterator[str]:
    """Revisions whose pods run at the same time must not share names."""
    owner = deployment if deployment.spec.strategy.type == "Recreate" else replica_set
    prefix = owner.metadata.name.replace(".", "-")[-_PREFIX_MAX:].lstrip("-")
    return (f"{prefix}-{number}" for number in itertools.count(1))


def _pods(
    view: ClusterView, replica_set: ReplicaSet, groups: Groups, *, with_ended: bool = False
) -> Iterator[Pod]:
    """Yield the active pods, and `with_ended` those whose replicas were taken away."""
    for group, names in groups.items():
        if group.active or (with_ended and group.state is ReplicaState.FINISHED):
            found = (view.get("pods", replica_set.metadata.namespace, name) for name in names)
            for entry in filter(None, found):
                if group.active or completion.COMPLETED in entry.message.metadata.annotations:
                    yield entry.message


def _has_initialized(view: ClusterView, replica_set: ReplicaSet, groups: Groups) -> bool:
    """A replica that has ended counts too, until the Deployment is started again."""
    entry = deployment_of(view, replica_set)
    with_ended = entry is not None and not was_started_again(entry.message)
    return any(
        readiness.pod_ready(pod) or readiness.is_true(pod.status.conditions, "Initialized")
        for pod in _pods(view, replica_set, groups, with_ended=with_ended)
        if not kept_pods.is_stopped(pod)
    )
