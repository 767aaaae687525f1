"""Remembers on which ports a Compose service listens, and decides what its new pods wait for.

A declared port alone is no reason to wait, because a worker often shares the image of a server.
Only a deployed database is expected to listen from the start, since a migration needs it.
`api.objects.listening_ports` describes the marks.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import listening_ports, readiness, rollouts, run_states
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.listening_ports import OBSERVED, Ports, PortWait, PortWaitKind
from holdfast.api.rollout.status import revision_of
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.ownership import controller_keys
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import update_object

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cache import CacheEntry, CacheUpdate

SETS = "replicasets.apps"


class ObservedPortController:
    """Copies the ports of a ReplicaSet's ready pods into its annotation. A key names the former."""

    name = "observed-port-controller"
    interval_s = 0.1

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {"pods": _pod_changed}

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Update the record. It stays as it is while no pod is ready."""
        if (entry := view.get(SETS, key.namespace, key.name)) is None:
            return NOTHING
        pods = view.by_index("pods", OWNER, entry.message.metadata.uid)
        if not (reports := [ports for ports in map(_report_of, pods) if ports is not None]):
            return NOTHING
        text = listening_ports.format_ports(port for ports in reports for port in ports)
        return update_object(entry, lambda copy: copy.metadata.annotations.update({OBSERVED: text}))


def _pod_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    ports = _report_of(update.new)
    has_changed = ports is not None and ports != _report_of(update.old)
    return controller_keys(update, "ReplicaSet") if has_changed else ()


def _report_of(entry: CacheEntry[Pod] | None) -> Ports | None:
    """Return the ports of a service's pod that is ready and stays, or None for any other pod."""
    if entry is None or COMPOSE_PROJECT not in entry.labels or entry.is_deleting:
        return None
    pod = entry.message
    counts = readiness.pod_ready(pod) and listening_ports.is_observed(pod)
    return listening_ports.reported(pod) if counts and not run_states.is_halted(pod) else None


def wait_for(view: ClusterView, deployment: Deployment, replica_set: ReplicaSet) -> PortWait | None:
    """Return what the new pods of a service's ReplicaSet must listen on, if anything.

    Without automatic rollbacks, as in `compose up`, a container is running once it has started, as
    in Docker. Only a health check's first success is then in doubt.
    """
    template, annotations = replica_set.spec.template, deployment.metadata.annotations
    text = annotations.get(listening_ports.DECLARED, "")
    if text == listening_ports.NO_WAIT or not listening_ports.is_observed(template):
        return None
    declared = listening_ports.parse_ports(text)
    if (source := last_observed(view, deployment, replica_set)) is not None:
        observed = listening_ports.parse_ports(source.metadata.annotations.get(OBSERVED, ""))
        if not observed:
            return None
        if rollouts.AUTO_ROLLBACK in annotations:
            kind = PortWaitKind.UNCHANGED if source is replica_set else PortWaitKind.CHANGED
            return PortWait(kind, tuple(port for port in observed if port in declared))
    is_checked = template.spec.containers[0].HasField("readinessProbe")
    if listening_ports.EXPECTED in annotations and source is None and not is_checked:
        return PortWait(PortWaitKind.FIRST)
    return PortWait(PortWaitKind.INITIALIZING) if declared and is_checked else None


def last_observed(
    view: ClusterView, deployment: Deployment, replica_set: ReplicaSet
) -> ReplicaSet | None:
    """Return the ReplicaSet itself if it has a record, or else the latest revision with one.

    A record is outdated if the pods of a later revision were not observed.
    """
    others = (entry.message for entry in view.by_index(SETS, OWNER, deployment.metadata.uid))
    return first_record((replica_set, *sorted(others, key=revision_of, reverse=True)))


def first_record(revisions: Iterable[ReplicaSet]) -> ReplicaSet | None:
    """Return the result of `last_observed` among a Deployment's revisions, the latest first."""
    for each in revisions:
        if OBSERVED in each.metadata.annotations:
            return each
        if not listening_ports.is_observed(each.spec.template):
            break
    return None


REGISTRATION = ControllerRegistration(create=lambda _: ObservedPortController(), runs_in_plan=False)
