"""Find on which machines an application runs, and what leads to them.

It runs in a thread, so it reads only the entries that it is given, and never the cache itself.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.features.gateway import gateway
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims
from holdfast.applications.controller import report_rows
from holdfast.applications.model import names, port_addresses, published_ports
from holdfast.applications.model.port_addresses import PortReach
from holdfast.applications.operations import services
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReportRequest
    from holdfast.applications.controller.report_rows import ReportSources
    from holdfast.applications.operations.services import DeployedService
    from holdfast.control.scheduler.table import PodKey


class ServiceFootprint(NamedTuple):
    """Where one service runs."""

    name: str
    pods: Mapping[str, Sequence[PodKey]]
    """By machine, its pods that are meant to go on running."""
    ready_on: frozenset[str]
    claims: frozenset[str]
    """Those of its pods, and of its template."""
    replicas: int = 0
    next_run: Pod | None = None
    """The pod of a scheduled task that is not suspended."""

    def depends_on(self, machine: str) -> bool:
        """Return whether it has all its ready pods on a machine, or all pods if none is ready."""
        return (self.ready_on or {*self.pods}) == {machine}


class ApplicationFootprint(NamedTuple):
    """The result of `of`."""

    namespace: str
    services: Sequence[ServiceFootprint]
    host_addresses: frozenset[str] = frozenset()
    """The addresses at which its hosts are served."""
    uses_gateway: bool = False
    """Whether the built-in gateway serves any of them."""
    ports: Mapping[str, Sequence[str]] = MappingProxyType({})
    """By machine, the ports such as "8080/tcp" that others reach only there."""


def of(request: ApplicationReportRequest, sources: ReportSources) -> ApplicationFootprint:
    """Return the footprint of the services that a request has chosen."""
    live = report_rows.own_objects(report_rows.identity_of(request), sources)
    chosen = services.services_in(sources, live)
    chosen = services.select(sources, chosen, request.services) if request.services else chosen
    label = sources.layout.service_label
    active = [*filter(readiness.pod_active, (entry.message for entry in sources.pods))]
    by_label = multimaps.grouped(active, lambda pod: pod.metadata.labels.get(label))
    ingresses = [message for key, message in live.items() if key[0] == "Ingress"]
    return ApplicationFootprint(
        request.namespace,
        [_of_service(request.namespace, s, by_label.get(s.label[1], ())) for s in chosen],
        frozenset(e.ip for each in ingresses for e in each.status.loadBalancer.ingress if e.ip),
        any(each.spec.ingressClassName in ("", gateway.CLASS_NAME) for each in ingresses),
        _ports_by_machine(sources, chosen, active),
    )


def _ports_by_machine(
    sources: ReportSources, chosen: Sequence[DeployedService], pods: Sequence[Pod]
) -> dict[str, list[str]]:
    labels = {each.label[1] for each in chosen} | {names.label_value(each.name) for each in chosen}
    exposing = (entry.message for entry in sources.labelled.get("Service", ()))
    found: dict[str, list[str]] = {}
    for port in port_addresses.published(exposing, pods):
        nodes = {each.node for each in port.addresses if not published_ports.is_loopback(each.ip)}
        if port.service in labels and len(nodes) == 1 and port.reach is not PortReach.EVERYWHERE:
            found.setdefault(nodes.pop(), []).append(port.key)
    return found


def _of_service(namespace: str, service: DeployedService, among: Sequence[Pod]) -> ServiceFootprint:
    template = service.workload.template
    future = Pod(metadata=template.metadata, spec=template.spec)
    future.metadata.namespace, future.metadata.name = namespace, service.workload.name
    pods = [pod for pod in service.pods_among(among) if pod.spec.nodeName and service.is_lasting]
    by_machine = multimaps.grouped(pods, lambda pod: pod.spec.nodeName)
    return ServiceFootprint(
        service.name,
        {name: [(namespace, pod.metadata.name) for pod in own] for name, own in by_machine.items()},
        frozenset(pod.spec.nodeName for pod in pods if readiness.pod_ready(pod)),
        frozenset(name for pod in pods or [future] for name in claims.used_by(pod)),
        len(pods),
        future if service.workload.kind == "CronJob" and not service.is_idle else None,
    )
