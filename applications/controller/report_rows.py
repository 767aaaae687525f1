"""Make the report of an application, from which the commands and the dashboard show what runs.

It runs in a thread, so it reads only the entries that it is given, and never the cache itself.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from google.protobuf.message import Message

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.gateway import exposure
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, readiness, run_states, slots
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.applications.compiler.ingresses import REDIRECT_ANNOTATION
from holdfast.applications.model import (
    descriptions,
    names,
    overrides,
    ownership,
    port_addresses,
    records,
    roles,
    shared_pods,
)
from holdfast.applications.model.reports import PodPurpose, ServiceState
from holdfast.applications.model.service_workloads import http_port
from holdfast.applications.operations import (
    container_rows,
    containers,
    maintenance,
    operations,
    services,
)
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim, Pod, Service
    from holdfast.api.messages import UnknownObject
    from holdfast.api.rpc.v1.planning_pb2 import WhyReply
    from holdfast.applications.model.inventory import ApplicationObject
    from holdfast.applications.model.layouts import ApplicationLayout
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.services import DeployedService
    from holdfast.control.cache import CacheEntry

CONTAINERS_MAX = 50_000
"""The most containers in a report, including those that stopped services stand for."""
ROWS_BYTES_MAX = 16 << 20
"""The limit on the rows of each of containers, hosts and volumes, which repeat parts of objects."""
RUNS_MAX = 20
COMMAND_MAX = 700
"""The most characters of the command of a run."""

_Row = TypeVar("_Row", bound=Message)


class ReportSources(NamedTuple):
    """The cached objects of an application, as far as a caller may read them and needs them."""

    layout: ApplicationLayout
    stored: Application | None
    labelled: Mapping[str, Sequence[CacheEntry]]
    """By kind, the objects with its labels. Some have only inherited them."""
    pods: Sequence[CacheEntry[Pod]]
    jobs: Sequence[CacheEntry[Job]]
    """The Jobs with the labels of those pods, such as those of release commands."""
    claims: Mapping[str, CacheEntry[PersistentVolumeClaim]]
    """All claims of the namespace, by name."""
    releases: Sequence[CacheEntry]

    @property
    def size_bytes(self) -> int:
        """The stored size of its objects. A shared pod is copied for each of its services."""
        size = sum(
            entry.size for listed in (*self.labelled.values(), self.jobs) for entry in listed
        )
        return size + sum(
            pod.size * (1 + sum(key.startswith(names.GUEST_LABEL_PREFIX) for key in pod.labels))
            for pod in self.pods
        )


def identity_of(request: wire.ApplicationReportRequest) -> ApplicationSpec:
    """Return a spec with only the name and the layout that a request has."""
    return ApplicationSpec(name=request.name, layout=request.layout)


def too_large(layout: ApplicationLayout, limit: str) -> ApiError:
    """Return the error for an application that has more than a report can show."""
    message = f"the {layout.title} has more than {limit}: use `holdfast get` for it"
    return ApiError(Reason.TOO_LARGE, message)


def problem_in(reply: WhyReply) -> str:
    """Return the first cause in a diagnosis that does not pass by itself, or ""."""
    found = (problem for trouble in reply.troubles for problem in trouble.problems)
    return next((each.cause for each in found if each.state in ("Lasting", "Failed")), "")


def report_of(
    request: wire.ApplicationReportRequest,
    sources: ReportSources,
    problems: Mapping[ObjectName, str],
    now: float,
) -> wire.ApplicationReport:
    """Return the parts that a request asks for. `problems` are by workload. Raises ApiError."""
    parts, live = {*request.parts}, own_objects(identity_of(request), sources)
    deployed = services.services_in(sources, live)
    chosen = services.select(sources, deployed, request.services) if request.services else deployed
    shown, pods = {each.name for each in chosen}, [entry.message for entry in sources.pods]
    ingresses = [live[key] for key in sorted(live) if key[0] == "Ingress"]
    report = wire.ApplicationReport(
        services=(container_rows.service_row(s, is_chosen=s.name in shown) for s in deployed),
        workloads=_workload_rows(sources, deployed, live, with_roles=wire.REPORT_ROLES in parts),
        object_count=len(live),
        object_bytes=sum(each.ByteSize() for each in live.values()),
    )
    if wire.REPORT_STATES in parts:
        label = sources.layout.service_label
        by_label = multimaps.grouped(pods, lambda pod: pod.metadata.labels.get(label))
        for row, service in zip(report.services, deployed, strict=True):
            if row.is_chosen:
                own, problem = by_label.get(row.label, ()), problems.get(service.key, "")
                row.status.CopyFrom(status_of(service, own, problem))
    if wire.REPORT_CONTAINERS in parts:
        rows = _container_rows(sources, deployed, pods, now)
        report.containers.extend(_limited(sources.layout, rows))
    if wire.REPORT_PODS in parts:
        jobs = (entry.message for entry in (*sources.labelled.get("Job", ()), *sources.jobs))
        report.pods.extend(container_rows.pod_rows(deployed, pods, jobs))
    if wire.REPORT_HOSTS in parts:
        hosts = maintenance.hosts_of(ingresses, deployed)
        kept = (each for each in hosts if each.service in shown or not request.services)
        report.hosts.extend(_limited(sources.layout, kept))
        report.ingresses.extend(map(_ingress_row, ingresses))
    if wire.REPORT_VOLUMES in parts:
        own_claims = {name for kind, name in live if kind == names.CLAIM}
        wanted = {name for each in chosen for name in each.claims}
        wanted |= set() if request.services else own_claims
        volumes = _volume_rows(sources, deployed, wanted, own_claims)
        report.volumes.extend(_limited(sources.layout, volumes))
    if wire.REPORT_NODE_PORTS in parts:
        report.ports.extend(_limited(sources.layout, _port_rows(sources, chosen, pods)))
    if wire.REPORT_RUNS in parts:
        report.runs.extend(_run_rows(entry.message for entry in sources.labelled.get("Job", ())))
    if history := records.history(entry.message for entry in sources.releases):
        report.newest_release.CopyFrom(history[-1])
        if (current := records.in_effect(history)) is not None:
            report.release.CopyFrom(current)
    return report


def status_of(service: DeployedService, among: Iterable[Pod], problem: str) -> wire.ReportedStatus:
    """Return the state of a service, given pods `among` which are its own, and its diagnosis."""
    pods = [pod for pod in service.pods_among(among) if not readiness.pod_finished(pod)]
    staying = [pod for pod in pods if not pod.metadata.HasField("deletionTimestamp")]
    statuses = [status for pod in staying if (status := service.status_in(pod)) is not None]
    ready = sum(map(readiness.pod_ready, staying))
    return wire.ReportedStatus(
        state=_state_of(service, len(pods), ready, has_problem=bool(problem)),
        ready=ready,
        replicas=service.workload.message.spec.replicas if service.is_lasting else None,
        restarts=sum(status.restartCount for status in statuses),
        started_at=max((each.state.running.startedAt.seconds for each in statuses), default=0),
        problem=problem,
    )


def _state_of(
    service: DeployedService, pods: int, ready: int, *, has_problem: bool
) -> ServiceState:
    kind, message = service.workload
    if kind == "Job":
        if conditions.is_true(message.status.conditions, "Complete"):
            return ServiceState.COMPLETED
        state = ServiceState.RUNNING if ready else ServiceState.STARTING
    elif kind == "CronJob":
        if message.spec.suspend and not pods:
            return ServiceState.STOPPED
        state = ServiceState.RUNNING if pods else ServiceState.SCHEDULED
    elif not (replicas := message.spec.replicas):
        if run_states.has_completed(message):
            return ServiceState.COMPLETED
        return ServiceState.STOPPING if pods else ServiceState.STOPPED
    else:
        is_observed = message.status.observedGeneration >= message.metadata.generation
        is_current = is_observed and message.status.updatedReplicas >= message.status.replicas
        if ready >= replicas and (is_current or has_problem):
            return ServiceState.RUNNING
        state = ServiceState.STARTING
    return ServiceState.FAILING if has_problem else state


def own_objects(
    identity: ApplicationSpec, sources: ReportSources
) -> dict[ObjectName, UnknownObject]:
    """Return the workloads, Ingresses and claims that have not only inherited their labels."""
    found = (
        ((kind, entry.key.name), entry.message)
        for kind, entries in sources.labelled.items()
        if kind != "Service"
        for entry in entries
    )
    return {key: message for key, message in found if ownership.is_own(identity, key, message)}


def _limited(layout: ApplicationLayout, rows: Iterable[_Row]) -> Iterator[_Row]:
    size = 0
    for row in rows:
        if (size := size + row.ByteSize()) > ROWS_BYTES_MAX:
            raise too_large(layout, f"{ROWS_BYTES_MAX >> 20} MiB of rows")
        yield row


def _container_rows(
    sources: ReportSources, deployed: Sequence[DeployedService], pods: Sequence[Pod], now: float
) -> Iterator[wire.ReportedContainer]:
    # Workloads that were made by hand may share a service's name, and then each has all its pods.
    present = Counter(label for pod in pods for label in shared_pods.containers_of(pod))
    counts = (
        max(present[names.label_value(s.name)], containers.without_pods(s)[0]) for s in deployed
    )
    if sum(counts) > CONTAINERS_MAX:
        raise too_large(sources.layout, f"{CONTAINERS_MAX:,} containers")
    published: list[Service] = [entry.message for entry in sources.labelled.get("Service", ())]
    found = containers.containers_in(sources.layout.name, deployed, pods)
    return container_rows.container_rows(deployed, found, container_rows.node_ports(published), now)


def _port_rows(
    sources: ReportSources, chosen: Sequence[DeployedService], pods: Sequence[Pod]
) -> Iterator[wire.ReportedAddress]:
    by_label = {names.label_value(each.name): each.name for each in chosen}
    published = (entry.message for entry in sources.labelled.get("Service", ()))
    for port in port_addresses.published(published, pods):
        if port.service in by_label:
            yield wire.ReportedAddress(
                service=by_label[port.service],
                published=port.number,
                target=port.target,
                protocol=port.protocol.lower(),
                reach=port.reach,
                machines=[
                    wire.ReportedAddress.Machine(node=node, ip=ip) for node, ip in port.addresses
                ],
                problem=port.problem,
                needs_move=port.needs_move,
            )


def _workload_rows(
    sources: ReportSources,
    deployed: Sequence[DeployedService],
    live: Mapping[ObjectName, UnknownObject],
    *,
    with_roles: bool,
) -> Iterator[wire.ReportedWorkload]:
    main: set[ObjectName] = set()
    data: set[str] = set()
    if with_roles and sources.stored is not None:
        spec = copy_of(sources.stored.spec)
        for service in spec.services:
            service.resolvedRole = sources.stored.status.roles.get(service.name, "")
        data = roles.data_services(spec)
        with tolerating(Reason.BAD_REQUEST, Reason.NOT_FOUND):
            main = {descriptions.workload_of(spec, each) for each in overrides.code_services(spec)}
    by_workload = multimaps.grouped(deployed, lambda each: each.key)
    for key in sorted(by_workload):
        workload = by_workload[key][0].workload
        kind, message = workload
        row = wire.ReportedWorkload(
            kind=kind, name=workload.name, services=(each.name for each in by_workload[key])
        )
        if kind == "Deployment":
            row.replicas, row.ready_replicas = message.spec.replicas, message.status.readyReplicas
            row.is_stopped = not (row.replicas or run_states.has_completed(message))
        else:
            row.is_stopped = kind == "CronJob" and message.spec.suspend
        if with_roles:
            row.is_main, has_hosts = key in main, ("Ingress", workload.name) in live
            has_data = not data.isdisjoint(row.services)
            row.role = _role_of(workload, row, has_hosts=has_hosts, has_data=has_data)
        yield row


def _role_of(
    workload: ApplicationObject, row: wire.ReportedWorkload, *, has_hosts: bool, has_data: bool
) -> str:
    if workload.kind != "Deployment":
        return "Scheduled task" if workload.kind == "CronJob" else "Job"
    if has_hosts or http_port(workload.message):
        return "Web"
    if has_data:
        return "Database"
    return "Worker" if row.is_main else "Service"


def _ingress_row(ingress: UnknownObject) -> wire.ReportedIngress:
    name, redirects = ingress.metadata.name, REDIRECT_ANNOTATION in ingress.metadata.annotations
    hosts = operations.hosts_in({("Ingress", name): ingress})
    return wire.ReportedIngress(
        name=name,
        hosts=hosts,
        urls=(operations.url_of(ingress, host) for host in hosts),
        redirect=next(iter(hosts.values()), ""),
        directions="" if redirects else exposure.directions(ingress),
    )


def _volume_rows(
    sources: ReportSources, deployed: Sequence[DeployedService], wanted: set[str], own: set[str]
) -> Iterator[wire.ReportedVolume]:
    users: dict[str, list[str]] = {}
    for service in deployed:
        marks = service.workload.template.metadata.annotations
        for name in slots.with_further_claims(marks, service.claims, sources.claims):
            users.setdefault(name, []).append(service.name)
    holders: dict[str, list[str]] = {}
    workloads = {each.key: each.workload for each in deployed}
    for key in sorted(workloads):
        template = workloads[key].template
        named = (
            each.volumeSource.persistentVolumeClaim.claimName for each in template.spec.volumes
        )
        for name in slots.with_further_claims(template.metadata.annotations, named, sources.claims):
            holders.setdefault(name, []).append(key[1])
    for name in sorted(wanted & sources.claims.keys()):
        claim = sources.claims[name].message
        size = claim.spec.resources.requests.get("storage")
        yield wire.ReportedVolume(
            name=name,
            size=size.string if size else "",
            phase=claim.status.phase,
            is_own=name in own,
            services=users.get(name, ()),
            workloads=holders.get(name, ()),
        )


def _run_rows(jobs: Iterable[Job]) -> Iterator[wire.ReportedRun]:
    runs = [job for job in jobs if container_rows.purpose_of(job) is PodPurpose.RUN]
    runs.sort(key=lambda job: -job.metadata.creationTimestamp.seconds)
    for job in runs[:RUNS_MAX]:
        container, states = job.spec.template.spec.containers[0], job.status.conditions
        command = "" if container.tty else " ".join(container.args).replace("$$", "$")
        ends = (end for end in ("Complete", "Failed") if conditions.is_true(states, end))
        yield wire.ReportedRun(
            job=job.metadata.name,
            command=command[:COMMAND_MAX],
            status=next(ends, "Running"),
            created_at=job.metadata.creationTimestamp.seconds,
        )
