"""What the ReplicaSet and Deployment controllers ask so that replicas behave like Docker's.

The public names here are all that those controllers know of that behavior, which
`api.objects.run_states` explains. For a workload without Holdfast's annotations and Compose's
labels, each function leaves the decision to them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import events, listening_ports, readiness, run_states
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.release_marks import is_being_released
from holdfast.api.objects.replica_settings import RUN_ONCE, STABLE_HOSTNAMES
from holdfast.api.objects.replica_timing import RESTART_TIMING, UPDATE_PACE
from holdfast.api.objects.run_states import RunEvent
from holdfast.api.objects.slots import has_slots
from holdfast.api.rollout.status import revision_of
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import file_handovers, port_homes, port_waits, stop_orders
from holdfast.control.controllers.file_handovers import deployment_of
from holdfast.control.controllers.pod_tally import ReplicaState
from holdfast.control.controllers.reconcile import ClusterView, Decision, WriteAction
from holdfast.control.controllers.slots import SlotTable
from holdfast.control.controllers.updates import event_about, update_object
from holdfast.control.registry.intents import Intent
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.scale_down import Groups

RESTART_KEYS = (run_states.MAX_RESTARTS, RESTART_TIMING)
"""The annotations that a Deployment's pods get from it, and not from its template."""
DEPLOYMENT_ANNOTATIONS = (*RESTART_KEYS, UPDATE_PACE, *run_states.WORKLOAD_KEYS, port_homes.RECORD)
"""The annotations that concern a Deployment itself, and none of its revisions."""
_SYNC_WAIT_S = 0.1
_SOURCE = events.EventSource("replicaset-controller")
_PREFIX_MAX = 52
"""With a hyphen and any number of replicas, the host name is still a DNS label."""


class PodOrder(NamedTuple):
    """The result of `order_of`."""

    deployment: Deployment
    """The Deployment with the strategy and the progress deadline that apply now."""
    changes_at: float | None = None
    """When time alone changes the strategy."""


def order_of(
    view: ClusterView,
    deployment: Deployment,
    new: CacheEntry[ReplicaSet] | None,
    old_sets: Sequence[CacheEntry[ReplicaSet]],
    now: float,
) -> PodOrder:
    """Decide whether the old pods of an effective Deployment stop first.

    They do while they have its files, or if `stop_orders` says so. The time that they may take
    does not count toward the progress deadline.
    """
    if not may_change_order(deployment):
        return PodOrder(deployment)
    # After a quick rollback, the pods that are stopping belong to the new ReplicaSet itself.
    emptied = [new] if new and not new.message.spec.replicas else []
    leaving = stop_orders.leaving_pods(view, [each.message for each in (*old_sets, *emptied)])
    overlap_at = math.inf
    if deployment.spec.strategy.type != "Recreate" and not file_handovers.must_stop_first(
        view, deployment, old_sets
    ):
        overlap_at = stop_orders.overlap_at(view, deployment, leaving)
    if not leaving or now >= overlap_at:
        return PodOrder(deployment)
    spec = (deployment := copy_of(deployment)).spec
    spec.strategy.type = "Recreate"
    grace_s = max(pod.spec.terminationGracePeriodSeconds for _, pod in leaving)
    spec.progressDeadlineSeconds = min(spec.progressDeadlineSeconds + grace_s, 2**31 - 1)
    return PodOrder(deployment, overlap_at if overlap_at < math.inf else None)


def may_change_order(deployment: Deployment) -> bool:
    """Return whether `order_of` concerns a Deployment, so that it must learn of ending pods."""
    meta = deployment.metadata
    return STABLE_HOSTNAMES in meta.annotations or application_in(meta.labels) is not None


def count_ended(
    view: ClusterView, replica_set: CacheEntry[ReplicaSet], groups: Groups, now: float
) -> Decision | None:
    """Return the decision that counts one ended pod, or None if there is none to count yet.

    One commit marks the pod and takes a replica away from the ReplicaSet and its Deployment, so a
    pod counts exactly once, and nothing runs again when the pod is deleted later.

    A failure is not counted during the Deployment's release. The release has to see it, and the
    earlier revision needs the replica in order to serve on (I20).
    """
    if (pod := _uncounted(view, replica_set.message, groups)) is None:
        return None
    shrinking: list[CacheEntry] = [replica_set]
    if (deployment := deployment_of(view, replica_set.message)) is not None:
        message = deployment.message
        is_current = revision_of(message) == revision_of(replica_set.message)
        if message.status.observedGeneration < message.metadata.generation:
            return Decision(requeue_at=now + _SYNC_WAIT_S)  # It may be about to get a new revision.
        if is_current and pod.message.status.phase == "Failed" and is_being_released(view, message):
            return None
        shrinking += [deployment] * is_current
    failed = run_states.failed_container(pod.message)
    once = pod.message.metadata.annotations.get(RUN_ONCE, "").split(",")
    # The other replicas have waited for that container, and each would only run it again.
    count = replica_set.message.spec.replicas if failed and failed.name in once else 1
    event = RunEvent.FAIL if failed else RunEvent.COMPLETE
    actions = [*update_object(pod, partial(file_handovers.apply_event, view, event)).actions]
    for entry in shrinking:
        actions += _remove_replicas(view, entry, pod.message, count)
    return Decision(actions, requeue_at=now, atomic=True)


def holds_new_pods(view: ClusterView, replica_set: ReplicaSet, groups: Groups, now: float) -> bool:
    """Return whether no pod may be created yet.

    A pod that has ended by itself is not replaced, even before it is counted, and further pods wait
    until what runs only once has finished. `stop_orders` says which deleted pods must be gone.
    """
    stopping = [names for group, names in groups.items() if group.state is ReplicaState.TERMINATING]
    entry = deployment_of(view, replica_set) if stopping else None
    if entry is not None and may_change_order(entry.message):
        namespace = replica_set.metadata.namespace
        found = (view.get("pods", namespace, name) for names in stopping for name in names)
        deleted = (each.message for each in filter(None, found))
        if now < stop_orders.replacement_at(view, entry.message, replica_set, deleted):
            return True
    if (table := _slots_of(view, replica_set)) and not table.free_for(replica_set, _active(groups)):
        return True
    return _uncounted(view, replica_set, groups) is not None or (
        RUN_ONCE in replica_set.spec.template.metadata.annotations
        and any(group.active for group in groups)
        and not _has_initialized(view, replica_set, groups)
    )


def pod_templates(
    view: ClusterView,
    replica_set: ReplicaSet,
    template: PodTemplateSpec,
    groups: Groups,
    count: int,
) -> list[PodTemplateSpec] | None:
    """Return the templates of at most `count` new pods, or None if all get `template` as it is.

    Each gets what a template cannot have: a host name, a restart limit that can change, init
    containers that run only once, the files of a kept pod, the ports to wait for, and the node of
    its published ports.
    """
    entry = deployment_of(view, replica_set)
    settings = entry.message.metadata.annotations if entry else {}
    once, table = template.metadata.annotations.get(RUN_ONCE), _slots_of(view, replica_set)
    restarts = restart_settings(entry.message) if entry else {}
    has_name = template.spec.hostname or template.spec.hostnameOverride or template.spec.hostNetwork
    is_numbered = settings.get(STABLE_HOSTNAMES) == "true" and not has_name
    kept, wait = [], None
    if entry and STABLE_HOSTNAMES in settings:
        kept = file_handovers.predecessors(view, entry.message, replica_set.spec.template)
        wait = port_waits.wait_for(view, entry.message, replica_set)
    homes = port_homes.preferences(view, entry.message, replica_set) if entry else []
    if not (once or table or restarts or is_numbered or kept or wait or homes):
        return None
    template = copy_of(template)
    if wait:
        template.metadata.annotations[listening_ports.AWAITED] = wait.annotation()
    template.metadata.annotations.update(restarts)
    if once and _has_initialized(view, replica_set, groups):
        remove_where(template.spec.initContainers, lambda each: each.name in once.split(","))
    elif once:
        count = min(count, 1)
    if entry and table:
        chosen = table.free_for(replica_set, _active(groups))[:count]
        prefix = _prefix(entry.message, replica_set) if is_numbered else ""
        return table.templates_for(template, chosen, prefix, kept)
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
    for each, preference in zip(templates[len(kept) :], homes, strict=False):
        port_homes.prefer(each, *preference)
    return templates


def halt_pods(view: ClusterView, replica_set: ReplicaSet) -> list[WriteAction] | None:
    """Return the writes that halt the active pods, or None unless their files are needed again."""
    if replica_set.spec.replicas or (entry := deployment_of(view, replica_set)) is None:
        return None
    deployment = entry.message
    if not (
        run_states.keeps_pods(deployment) or file_handovers.hands_over(replica_set, deployment)
    ):
        return None
    actions: list[WriteAction] = []
    halt = partial(file_handovers.apply_event, view, RunEvent.STOP)
    for pod in view.by_index("pods", OWNER, replica_set.metadata.uid):
        if not readiness.pod_active(pod.message):
            continue
        if pod.message.spec.nodeName:
            actions += update_object(pod, halt).actions
        else:
            actions.append(WriteAction(Intent.deletion_of(pod)))
    return actions


def restart_settings(deployment: Deployment) -> dict[str, str]:
    """Return those of `RESTART_KEYS` that a Deployment has."""
    annotations = deployment.metadata.annotations
    return {key: annotations[key] for key in RESTART_KEYS if key in annotations}


def slot_victims(view: ClusterView, replica_set: ReplicaSet, groups: Groups) -> list[str]:
    """Return the active pods in the order in which to delete them, or [] if they have no slots."""
    table = _slots_of(view, replica_set)
    return table.deletion_order(replica_set, _active(groups)) if table else []


def deletion_order(pods: Mapping[str, Pod]) -> list[str] | None:
    """Return the names of a service's pods with the last replica first, or None for other pods."""
    if not all(map(run_states.keeps_files, pods.values())):
        return None
    return sorted(pods, key=lambda name: run_states.seniority(pods[name]), reverse=True)


def must_stay(pod: Pod) -> bool:
    """Return whether a finished pod is there on purpose, and not a failed attempt at a replica."""
    return run_states.is_retired(pod)


def _uncounted(
    view: ClusterView, replica_set: ReplicaSet, groups: Groups
) -> CacheEntry[Pod] | None:
    """Return a pod that has ended by itself, may do so, and has not been counted."""
    finished = [names for group, names in groups.items() if group.state is ReplicaState.FINISHED]
    if not finished:
        return None
    deployment = deployment_of(view, replica_set)
    may_fail = deployment is not None and run_states.max_restarts(deployment.message) is not None
    if not (may_fail or run_states.may_complete(replica_set.spec.template)):
        return None
    for name in (name for names in finished for name in names):
        pod = view.get("pods", replica_set.metadata.namespace, name)
        is_allowed = pod is not None and (may_fail or pod.message.status.phase == "Succeeded")
        if pod and is_allowed and run_states.is_uncounted(pod.message):
            return pod
    return None


def _remove_replicas(
    view: ClusterView, entry: CacheEntry, pod: Pod, count: int
) -> list[WriteAction]:
    if not (count and entry.message.spec.replicas):
        return []
    changed, left = entry.copy_message(), max(0, entry.message.spec.replicas - count)
    changed.spec.replicas = left
    if entry.key.resource == "deployments.apps":
        state = run_states.after_end(entry.message, pod, left)
        run_states.store(changed, state, run_states.workload_layout(formats.in_view(view)))
    failed = run_states.failed_container(pod)
    code = failed.state.terminated.exitCode if failed else 0
    text = f"Pod {pod.metadata.name} exited with {code}, and is not replaced"
    event = event_about(_SOURCE, entry, "ReplicaFailed" if code else "ReplicaCompleted", text)
    return [WriteAction(Intent.update_of(entry, changed), event)]


def _hostnames(deployment: Deployment, replica_set: ReplicaSet) -> Iterator[str]:
    return (f"{_prefix(deployment, replica_set)}-{number}" for number in itertools.count(1))


def _prefix(deployment: Deployment, replica_set: ReplicaSet) -> str:
    """Revisions whose pods run at the same time must not share host names, except in a slot."""
    is_reused = deployment.spec.strategy.type == "Recreate" or has_slots(replica_set.spec.template)
    owner = deployment if is_reused else replica_set
    return owner.metadata.name.replace(".", "-")[-_PREFIX_MAX:].lstrip("-")


def _slots_of(view: ClusterView, replica_set: ReplicaSet) -> SlotTable | None:
    template = replica_set.spec.template
    entry = deployment_of(view, replica_set) if has_slots(template) else None
    return SlotTable(view, entry.message, template) if entry else None


def _active(groups: Groups) -> set[str]:
    return {name for group, names in groups.items() if group.active for name in names}


def _pods(
    view: ClusterView, replica_set: ReplicaSet, groups: Groups, *, with_ended: bool = False
) -> Iterator[Pod]:
    """Yield the active pods, and `with_ended` those whose replicas were taken away."""
    for group, names in groups.items():
        if group.active or (with_ended and group.state is ReplicaState.FINISHED):
            found = (view.get("pods", replica_set.metadata.namespace, name) for name in names)
            for entry in filter(None, found):
                if group.active or run_states.is_retired(entry.message):
                    yield entry.message


def _has_initialized(view: ClusterView, replica_set: ReplicaSet, groups: Groups) -> bool:
    """A replica that has ended counts too, until the Deployment is started again."""
    entry = deployment_of(view, replica_set)
    with_ended = entry is not None and not run_states.was_started_again(entry.message)
    return any(
        readiness.pod_ready(pod) or readiness.is_true(pod.status.conditions, "Initialized")
        for pod in _pods(view, replica_set, groups, with_ended=with_ended)
        if not run_states.is_halted(pod)
    )
