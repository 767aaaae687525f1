"""Keeps the pods of an application's service on the machines at whose addresses clients find it.

A host port is wherever its pod is, so a new pod prefers the node of the one before it. That one may
be long gone, so the node is recorded on a ReplicaSet of the Deployment. A port of `machine_ports`
stays by itself, but only a pod on its machine sees the clients' addresses, and needs no second
machine. Its nodes are recorded too, so that the address survives a change between the two kinds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.objects import affinity, events, machine_ports, port_grants, readiness
from holdfast.api.objects.labels import COMPOSE_PROJECT, LEAVING
from holdfast.api.objects.references import selects
from holdfast.api.rollout.status import revision_of
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.file_handovers import deployment_of
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about, key_of, update_object
from holdfast.control.registry.port_owners import WORKLOADS_MAX

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec, Service
    from holdfast.control.cache import CacheEntry, CacheUpdate

RECORD = "holdfast.dev/port-nodes"
"""On one ReplicaSet of a service: the nodes that have last had its ports, with commas."""
_DEPLOYMENTS, _SETS = "deployments.apps", "replicasets.apps"
_SOURCE = events.EventSource("port-home-controller")


class PortHomeController:
    """Maintains the record. A key names a Deployment."""

    name = "port-home-controller"
    interval_s = 0.1

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            "pods": _pod_changed,
            "services": _service_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Record the present nodes on the newest ReplicaSet, and report those that were left."""
        if (entry := view.get(_DEPLOYMENTS, key.namespace, key.name)) is None:
            return NOTHING
        deployment, sets = entry.message, _sets_of(view, entry.message)
        before, lasting = recorded(view, deployment), _lasting_nodes(view, deployment)
        bound = [
            pod.spec.nodeName
            for each in sets
            for pod in _staying_pods(view, each.message)
            if pod.spec.nodeName and port_grants.used_by(pod.spec)
        ]
        if not (present := [*dict.fromkeys(lasting or bound)]):
            return NOTHING
        # The pods of a rollout leave one by one, and their successors need all of their nodes.
        count = len(present) if lasting else max(len(present), deployment.spec.replicas)
        nodes = sorted([*dict.fromkeys((*present, *before))][:count][: machine_ports.MACHINES_MAX])
        actions: list[WriteAction] = []
        for each in sets:
            text = ",".join(nodes) if each is sets[-1] else ""
            actions += update_object(each, partial(_set_record, text)).actions
        left, added = sorted({*before} - {*nodes}), sorted({*nodes} - {*before})
        if not (left and added) or lasting:
            return Decision(actions)
        text = f"Its host ports have moved from {', '.join(left)} to {', '.join(added)}"
        moved = event_about(_SOURCE, entry, "PortsMoved", text, warning=True)
        return Decision(actions, events=[moved])


def _set_record(text: str, replica_set: ReplicaSet) -> None:
    replica_set.metadata.annotations.pop(RECORD, None)
    if text:
        replica_set.metadata.annotations[RECORD] = text


def _pod_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the Deployment of a service's pod that has just got its node."""
    new, old = update.new, update.old
    if new is None or COMPOSE_PROJECT not in new.labels or not new.message.spec.nodeName:
        return ()
    if old is not None and old.message.spec.nodeName:
        return ()
    if not port_grants.used_by(new.message.spec):
        return ()
    names = (owner.name for owner in new.message.metadata.ownerReferences)
    sets = filter(None, (view.get(_SETS, new.key.namespace, name) for name in names))
    return [*map(key_of, filter(None, (deployment_of(view, each.message) for each in sets)))]


def _service_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    if update.new is None or not machine_ports.lasting_nodes(update.new.message):
        return ()
    return [*map(key_of, deployments_behind(view, update.new.message))]


def deployments_behind(view: ClusterView, service: Service) -> list[CacheEntry[Deployment]]:
    """Return the Deployments of applications whose pods a Service selects."""
    selector = dict(service.spec.selector)
    return [
        entry
        for entry in view.list(_DEPLOYMENTS, service.metadata.namespace)
        if selector and COMPOSE_PROJECT in entry.labels
        if selects(selector, entry.message.spec.template.metadata.labels)
    ]


def services_before(view: ClusterView, deployment: Deployment) -> list[CacheEntry[Service]]:
    """Return the Services of `machine_ports` that select the pods of a Deployment."""
    labels = deployment.spec.template.metadata.labels
    return [
        entry
        for entry in view.by_index("services", machine_ports.INDEX, machine_ports.ANY)
        if entry.key.namespace == deployment.metadata.namespace and entry.message.spec.selector
        if selects(dict(entry.message.spec.selector), labels)
    ]


def _lasting_nodes(view: ClusterView, deployment: Deployment) -> list[str]:
    services = (entry.message for entry in services_before(view, deployment))
    return [node for each in services for node in machine_ports.lasting_nodes(each)]


def _sets_of(view: ClusterView, deployment: Deployment) -> list[CacheEntry[ReplicaSet]]:
    sets = view.by_index(_SETS, OWNER, deployment.metadata.uid)
    return sorted(sets, key=lambda entry: revision_of(entry.message))


def _staying_pods(view: ClusterView, replica_set: ReplicaSet) -> list[Pod]:
    pods = view.by_index("pods", OWNER, replica_set.metadata.uid)
    return [p.message for p in pods if readiness.pod_active(p.message) and LEAVING not in p.labels]


def recorded(view: ClusterView, deployment: Deployment) -> list[str]:
    """Return the nodes that have last had the ports of a service."""
    texts = (each.message.metadata.annotations.get(RECORD) for each in _sets_of(view, deployment))
    text = next(filter(None, reversed([*texts])), "")
    return [*filter(None, text.split(",", machine_ports.MACHINES_MAX))]


def preferences(
    view: ClusterView, deployment: Deployment, replica_set: ReplicaSet
) -> list[tuple[str, Sequence[str]]]:
    """Return the operator and the nodes of a preference for each of the next pods that needs one.

    Each home gets one pod of the ReplicaSet, and further replicas spread as usual.
    """
    if COMPOSE_PROJECT not in deployment.metadata.labels:
        return []
    services = [
        entry.message
        for entry in services_before(view, deployment)
        if entry.message.spec.loadBalancerClass == machine_ports.ONE_MACHINE
    ]
    if not (services or port_grants.used_by(replica_set.spec.template.spec)):
        return []
    pods = _staying_pods(view, replica_set)
    if homes := _lasting_nodes(view, deployment) or recorded(view, deployment):
        served = {pod.spec.nodeName or _preferred_node(pod) for pod in pods}
        return [("In", [node]) for node in homes if node not in served]
    taken = _nodes_with(view, {port for each in services for port in machine_ports.wanted(each)})
    return [("NotIn", taken)] if taken and not pods else []


def prefer(template: PodTemplateSpec, operator: str, nodes: Sequence[str]) -> None:
    """Add one of the `preferences` to the template of a pod."""
    preferred = template.spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution
    term = preferred.add(weight=100).preference
    for node in nodes:
        term.matchFields.add(key=affinity.NAME_FIELD, operator=operator, values=[node])


def _preferred_node(pod: Pod) -> str:
    preferred = pod.spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution
    fields = (field for each in preferred for field in each.preference.matchFields)
    return next((field.values[0] for field in fields if field.operator == "In"), "")


def _nodes_with(view: ClusterView, ports: set[port_grants.HostPortKey]) -> list[str]:
    """Return the nodes on which a pod or a Service has one of some ports."""
    if not ports:
        return []
    pods = (entry.message for entry in islice(view.list("pods"), WORKLOADS_MAX))
    active = filter(readiness.pod_active, pods)
    nodes = {pod.spec.nodeName for pod in active if ports & port_grants.used_by(pod.spec)}
    for port in ports:
        for entry in view.by_index("services", machine_ports.INDEX, str(port)):
            nodes.update(machine_ports.allowed(entry.message))
    return sorted(nodes - {""})[: machine_ports.MACHINES_MAX]


REGISTRATION = ControllerRegistration(create=lambda _: PortHomeController(), runs_in_plan=False)
