"""The gRPC method Applications/Report, which answers from the cache of any control node.

A report has only what comes from objects that its caller may list, apart from what
`machine_report` says, and never reads a Secret (I15). Those objects are selected in time slices.
One report at a time decodes them, in a thread (I18).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.api.rpc.v1.planning_pb2 import WhyReply, WhyRequest
from holdfast.applications.controller import footprints, report_rows
from holdfast.applications.controller.report_rows import ReportSources
from holdfast.applications.model import kinds, layouts, names, records
from holdfast.control.access.authorization import authorize, decide
from holdfast.control.audit import recording
from holdfast.control.rpc.interceptors import flow_controlled, unary
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.flowcontrol import costs
from holdfast.control.verbs.read import iterate_in_slices
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application
    from holdfast.api.identity import Identity
    from holdfast.api.transport.handlers import MethodHandler
    from holdfast.applications.controller.machine_report import MachineReporter
    from holdfast.applications.model.layouts import ApplicationLayout
    from holdfast.applications.model.names import ObjectName
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.cluster.manager import RpcGuards

    Why = Callable[[WhyRequest, Identity], Awaitable[WhyReply]]
    """The method Planning/Why, which authorizes its caller."""

OBJECTS_BYTES_MAX = 32 << 20
"""The limit on the stored size of the objects that one report decodes, apart from the releases."""
NAME_MAX = 253

_POD = "Pod"
_PARTS_THAT_READ = {
    "Service": {wire.REPORT_NODE_PORTS, wire.REPORT_MACHINES},
    _POD: {
        wire.REPORT_STATES,
        wire.REPORT_CONTAINERS,
        wire.REPORT_PODS,
        wire.REPORT_NODE_PORTS,
        wire.REPORT_MACHINES,
    },
    "Ingress": {wire.REPORT_HOSTS, wire.REPORT_ROLES, wire.REPORT_MACHINES},
    names.CLAIM: {wire.REPORT_VOLUMES, wire.REPORT_MACHINES},
}
"""The kinds besides the workloads."""


class ReportService:
    """Implements the method Report of holdfast.api.rpc.v1.Applications."""

    def __init__(
        self,
        cache: Cache,
        rpc: RpcGuards,
        why: Why,
        barrier: Callable[[], Awaitable[object]],
        clock: Callable[[], float],
        machines: MachineReporter,
    ) -> None:
        """`barrier` returns once the cache has every write that was acknowledged before."""
        self._cache, self._rpc, self._barrier, self._clock = cache, rpc, barrier, clock
        self._why = flow_controlled(rpc.flow_control, why, lambda _: costs.SEATS_MAX)
        self._machines, self._turn = machines, asyncio.Lock()

    def handler(self) -> MethodHandler:
        """Return the handler of the method."""
        request_type, authenticate = wire.ApplicationReportRequest, self._rpc.authenticate
        return unary("Applications/Report", authenticate, request_type, self.report)

    async def report(
        self, request: wire.ApplicationReportRequest, caller: Identity
    ) -> wire.ApplicationReport:
        """Return what runs of an application. Raises ApiError."""
        recording.record_read("list", "", request.namespace)
        _validate(request)
        problems: dict[ObjectName, str] = {}
        if not {wire.REPORT_STATES, wire.REPORT_MACHINES}.isdisjoint(request.parts):
            await self._rpc.require()
        if wire.REPORT_STATES in request.parts:
            problems = await self._diagnose(request, caller)
        return await self._make(request, caller, problems)

    async def _diagnose(
        self, request: wire.ApplicationReportRequest, caller: Identity
    ) -> dict[ObjectName, str]:
        """Return what needs attention in the workload of each chosen service, or ""."""
        outline = wire.ApplicationReportRequest()
        outline.CopyFrom(request)
        outline.ClearField("parts")
        listed, slices = (await self._make(outline, caller, {})).services, Slices()
        problems = {(s.workload_kind, s.workload_name): "" for s in listed if s.is_chosen}
        for kind, name in problems:
            await slices.pause()
            resource = records.resource_of(kind)
            question = WhyRequest(resource=resource, namespace=request.namespace, name=name)
            with tolerating(Reason.NOT_FOUND):
                problems[kind, name] = report_rows.problem_in(await self._why(question, caller))
        return problems

    async def _make(
        self,
        request: wire.ApplicationReportRequest,
        caller: Identity,
        problems: Mapping[ObjectName, str],
    ) -> wire.ApplicationReport:
        seats = costs.seats(self._cache.count("pods", request.namespace))
        with await self._rpc.flow_control.acquire(caller, seats):
            _kinds_for(self._cache, request, caller)  # A stranger does not get into the queue.
            await self._barrier()
            async with self._turn:
                sources = await _read(self._cache, request, caller)
                arguments = request, sources, problems, self._clock()
                work = asyncio.to_thread(report_rows.report_of, *arguments)
                report = await concurrency.uninterrupted(work)
                if wire.REPORT_MACHINES not in request.parts:
                    return report
                located = asyncio.to_thread(footprints.of, request, sources)
                footprint = await concurrency.uninterrupted(located)
            await self._machines.add_to(report, footprint)
            return report


def _validate(request: wire.ApplicationReportRequest) -> None:
    for field, text in (("namespace", request.namespace), ("name", request.name)):
        if not 0 < len(text) <= NAME_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"{field}: it must have 1 to {NAME_MAX} characters")
    if request.layout not in (layouts.PROJECT, layouts.SITE):
        message = f"layout: it must be {layouts.PROJECT} or {layouts.SITE}"
        raise ApiError(Reason.BAD_REQUEST, message)
    known = wire.ReportPart.values()
    if len(request.parts) > len(known) or not all(part in known for part in request.parts):
        raise ApiError(Reason.BAD_REQUEST, "parts: one is unknown or repeated")


def _resource_of(kind: str) -> str:
    return "pods" if kind == _POD else records.resource_of(kind)


def _may_list(
    view: Cache, request: wire.ApplicationReportRequest, caller: Identity, resource: str
) -> bool:
    """Return whether the caller may list a resource. Raises ApiError if the request needs that."""
    is_optional = request.omit_forbidden and resource != "deployments.apps"
    check = decide if is_optional or resource == kinds.APPLICATIONS else authorize
    return check(caller, "list", resource, namespace=request.namespace, view=view).allowed


def _kinds_for(view: Cache, request: wire.ApplicationReportRequest, caller: Identity) -> list[str]:
    """Return the kinds that a request reads. Raises ApiError (Forbidden)."""
    others = (kind for kind, parts in _PARTS_THAT_READ.items() if parts & {*request.parts})
    needed = *others, *names.WORKLOADS
    return [kind for kind in needed if _may_list(view, request, caller, _resource_of(kind))]


async def _read(
    view: Cache, request: wire.ApplicationReportRequest, caller: Identity
) -> ReportSources:
    """Return the entries that a report is made of. Raises ApiError."""
    namespace = request.namespace
    layout = layouts.of(report_rows.identity_of(request))
    readable = _kinds_for(view, request, caller)
    listings = {kind: view.list(_resource_of(kind), namespace) for kind in readable}

    async def select(kind: str, is_wanted: Callable[[CacheEntry], bool]) -> list[CacheEntry]:
        return [each async for each in iterate_in_slices(listings.get(kind, ())) if is_wanted(each)]

    labelled = {
        kind: await select(kind, lambda entry: layout.labels.items() <= entry.labels.items())
        for kind in readable
        if kind != _POD
    }
    workloads = {entry.key.name for kind in names.WORKLOADS for entry in labelled.get(kind, ())}

    def has_pod_labels(entry: CacheEntry) -> bool:
        if layout.pod_labels:
            return layout.pod_labels.items() <= entry.labels.items()
        return entry.labels.get(layout.service_label) in workloads

    stored = None
    if _may_list(view, request, caller, kinds.APPLICATIONS):
        stored = await _find_stored(view, namespace, layout)
    has_releases = wire.REPORT_RELEASES in request.parts and stored is not None
    releases = []
    if stored and has_releases and _may_list(view, request, caller, kinds.RELEASES):
        key = f"{namespace}/{stored.metadata.name}"
        releases = [*view.by_index(kinds.RELEASES, kinds.APPLICATION_INDEX, key)]
    sources = ReportSources(
        layout,
        stored,
        labelled,
        pods=await select(_POD, has_pod_labels),
        jobs=await select("Job", has_pod_labels) if wire.REPORT_PODS in request.parts else [],
        claims={entry.key.name: entry for entry in listings.get(names.CLAIM, ())},
        releases=releases,
    )
    if sources.size_bytes > OBJECTS_BYTES_MAX:
        raise report_rows.too_large(layout, f"{OBJECTS_BYTES_MAX >> 20} MiB of objects")
    return sources


async def _find_stored(
    view: Cache, namespace: str, layout: ApplicationLayout
) -> Application | None:
    async for entry in iterate_in_slices(view.list(kinds.APPLICATIONS, namespace)):
        application: Application = entry.message
        if layouts.of(application.spec) == layout:
            return application
    return None
