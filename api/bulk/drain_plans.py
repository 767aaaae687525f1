"""What a drain does to the services and the published ports of applications.

`observe` reads what it needs, and leaves out what the caller may not read. The rest is pure.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.bulk import port_moves, replacements
from holdfast.api.errors import Reason, tolerating
from holdfast.api.objects import application_labels, machine_ports, port_grants, readiness, slots
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.references import selects
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

ObjectKey = tuple[str, str]
"""A namespace and a name."""


class DrainedService(NamedTuple):
    """A service of an application that has pods on the drained nodes."""

    deployment: ObjectKey
    title: str
    pods: Sequence[Pod]
    is_last: bool
    """Whether those are all of its ready pods."""
    starts_first: bool
    """Whether their replacements start before they stop."""


class DrainPlan(NamedTuple):
    """What is on the drained nodes, and what becomes of the volumes."""

    nodes: Collection[str]
    services: Sequence[DrainedService]
    commands: Sequence[Pod]
    """The pods of one-off commands."""
    ports: Sequence[Service]
    """The Services whose ports stay on one of the nodes until they are moved."""
    targets: Mapping[ObjectKey, str]
    """The node to which each claim moves."""
    stranded: Collection[ObjectKey]
    """The Deployments with a pod that no other node can take."""

    def stays_down(self, service: DrainedService) -> bool:
        """Return whether a service has no pod until a node is uncordoned."""
        return service.is_last and service.deployment in self.stranded

    @property
    def movable_ports(self) -> list[Service]:
        """Those of `ports` whose pods can run elsewhere."""
        down = [each.pods[0].metadata for each in self.services if self.stays_down(each)]
        return [each for each in self.ports if not any(_leads_to(each, meta) for meta in down)]

    def lines(self, *, moves_ports: bool) -> Iterator[str]:
        """Yield a line for each service that pauses, and each port that changes its address."""
        mounted: set[ObjectKey] = set()
        for service in self.services:
            used = ((service.deployment[0], n) for pod in service.pods for n in claims.used_by(pod))
            moving = sorted(self.targets.keys() & {*used})
            mounted.update(moving)
            if self.stays_down(service):
                yield f"{service.title} is down until you uncordon its node"
                continue
            if moving:
                listed, target = ", ".join(name for _, name in moving), self.targets[moving[0]]
                yield f"{service.title} pauses while its data moves to {target} ({listed})"
            elif service.is_last and not service.starts_first:
                yield f"{service.title} pauses until it has started on another node"
            if bound := {port for pod in service.pods for port in port_grants.used_by(pod.spec)}:
                listed = ",".join(port_grants.format_ports(bound))
                yield f"{service.title} changes its address: port {listed} moves with its pod"
        for key in sorted(self.targets.keys() - mounted):
            yield f"the volume {key[1]} ({key[0]}) moves to {self.targets[key]}"
        if moves_ports:
            for each in self.movable_ports:
                yield f"{title_of(each.metadata)} changes its address: {self._left_by(each)} closes"
        for pod in self.commands:
            yield f"the one-off command in pod {pod.metadata.namespace}/{pod.metadata.name} ends"

    def port_warnings(self, *, moves_ports: bool) -> Iterator[str]:
        """Yield a sentence for each Service whose ports stay, with the command that moves them."""
        movable = self.movable_ports
        for each in (each for each in self.ports if not (moves_ports and each in movable)):
            text = f"{title_of(each.metadata)} keeps {self._left_by(each)}"
            text += ", which is closed while that node is off"
            command = machine_ports.move_command(each)
            yield f"{text}. To move it after the drain: {command}" if each in movable else text

    def _left_by(self, service: Service) -> str:
        left = (node for node in machine_ports.lasting_nodes(service) if node in self.nodes)
        return ", ".join(port_moves.describe(service, node) for node in left)


def _leads_to(service: Service, pod: ObjectMeta) -> bool:
    is_near = service.metadata.namespace == pod.namespace
    return is_near and selects(dict(service.spec.selector), pod.labels)


def title_of(meta: ObjectMeta) -> str:
    """Return the service that an object belongs to, as in "shop/web (default)"."""
    service = meta.labels.get(application_labels.SERVICE_LABEL) or meta.name
    project = meta.labels.get(COMPOSE_PROJECT)
    return f"{f'{project}/{service}' if project else service} ({meta.namespace})"


async def observe(
    client: Client,
    nodes: Collection[str],
    pods: Sequence[Pod],
    targets: Mapping[ObjectKey, str],
    stranded: Collection[ObjectKey],
) -> DrainPlan:
    """Return the plan for evicting some pods. `nodes` are those that stop. Raises ApiError."""
    own = [pod for pod in pods if application_labels.is_deployed(pod) and readiness.pod_active(pod)]
    services = []
    for key, replicas in sorted(replacements.by_replica_set(own).items()):
        with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
            deployment = await replacements.deployment_of(client, *key)
            if deployment is None or slots.is_per_node(replicas[0]):
                continue
            meta, ready = deployment.metadata, [*filter(readiness.pod_ready, replicas)]
            is_last = len(ready) >= deployment.status.readyReplicas
            starts_first = bool(ready) and await replacements.starts_first(
                client, deployment, ready
            )
            name = meta.namespace, meta.name
            services.append(DrainedService(name, title_of(meta), replicas, is_last, starts_first))
    ports = []
    with tolerating(Reason.FORBIDDEN):
        listing = await client.list("services", fields="spec.type=LoadBalancer") if nodes else None
        found = listing.objects if listing else ()
        ports = [each for each in found if {*nodes} & {*machine_ports.lasting_nodes(each)}]
    commands = [pod for pod in own if application_labels.is_one_off(pod)]
    return DrainPlan(nodes, services, commands, ports, targets, stranded)
