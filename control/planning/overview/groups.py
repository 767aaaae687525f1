"""Lists all workloads of a site or a Compose project as one application."""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.application_labels import PROJECTS, SITES, application_in, holds_variables
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.control.planning import workloads
from holdfast.control.planning.overview import applications
from holdfast.control.planning.overview.applications import ApplicationState
from holdfast.control.planning.overview.scope import (
    HEALTH_ORDER,
    LIMIT_MAX,
    TEXT_MAX,
    HealthState,
    OverviewScope,
    search_of,
    texts_of,
    window,
)
from holdfast.control.store.commands import Key
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

IMAGES_MAX = 10
_KINDS = {SITES: "Site", PROJECTS: "Compose project"}


class _Remains(NamedTuple):
    """What is left of an application that has no workloads."""

    summary: str = ""
    created: float = 0
    """In Unix seconds."""


async def list_groups(
    scope: OverviewScope, request: wire.OverviewRequest
) -> wire.ApplicationsReply:
    """Return the requested part of the list of applications, and of workloads that have none."""
    pods = await applications.examine_pods(scope)
    groups, remains = await _group(scope, await applications.examine_workloads(scope, pods))
    search, order = search_of(request), []
    for key, states in groups.items():
        await scope.slices.pause()
        if request.application in ("", f"{key.resource}/{key.name}") and search.matches(
            _searched_texts(scope, key, states, remains.get(key, _Remains())),
            (state.entry.labels for state in states),
        ):
            order.append((HEALTH_ORDER[_health_of(states)], key[1:], key))
    reply = wire.ApplicationsReply(total=len(order))
    for _, _, key in window(request, sorted(order)):
        services = []
        for state in groups[key]:
            await scope.slices.pause()
            services.append(applications.summarize(scope, state))
        if key.resource not in _KINDS:
            reply.applications.extend(services)
            continue
        summary = _summarize(key, _health_of(groups[key]), services, remains.get(key, _Remains()))
        summary.services.extend(services[:LIMIT_MAX] if request.application else ())
        reply.applications.append(summary)
    return reply


async def count_groups(
    scope: OverviewScope, states: Iterable[ApplicationState]
) -> wire.HealthCount:
    """Count the items that `list_groups` would list for these workloads."""
    groups, _ = await _group(scope, states)
    count = wire.HealthCount(group="applications", total=len(groups))
    for members in groups.values():
        await scope.slices.pause()
        count.healthy += _health_of(members) is not HealthState.DEGRADED
    return count


async def _group(
    scope: OverviewScope, states: Iterable[ApplicationState]
) -> tuple[dict[Key, list[ApplicationState]], dict[Key, _Remains]]:
    """Return each item's workloads, the least healthy first, and the data of those without any."""
    groups: dict[Key, list[ApplicationState]] = {}
    for state in states:
        await scope.slices.pause()
        if not _is_one_off(state.entry):
            members = groups.setdefault(_application_of(state.entry) or state.entry.key, [])
            insort(members, state, key=lambda each: HEALTH_ORDER[each.health])
    remains: dict[Key, _Remains] = {}
    for resource, summary in ((claims.CLAIMS, "only volumes"), ("secrets", "only variables")):
        async for entry in scope.entries(resource):
            if resource == "secrets" and not holds_variables(entry.key.name, entry.labels):
                continue
            if (key := _application_of(entry)) and not groups.setdefault(key, []):
                created = entry.message.metadata.creationTimestamp.seconds
                remains.setdefault(key, _Remains(summary, created))
    return groups, remains


def _searched_texts(
    scope: OverviewScope, key: Key, states: list[ApplicationState], remains: _Remains
) -> Iterator[str]:
    """Yield what an item's row shows, and the names of its workloads."""
    yield from (key.name, *(state.entry.key.name for state in states))
    services = [applications.summarize(scope, state) for state in states[:LIMIT_MAX]]
    row = (
        _summarize(key, _health_of(states), services, remains)
        if key.resource in _KINDS
        else services[0]
    )
    yield from (*texts_of(row.object), *row.images)


def _application_of(entry: CacheEntry) -> Key | None:
    found = application_in(entry.message.metadata.labels)
    return found and Key(found[0], entry.key.namespace, found[1])


def _is_one_off(entry: CacheEntry) -> bool:
    """Return whether a workload is a release command, whose owner is its release, or a run."""
    owners = entry.message.metadata.ownerReferences if entry.key.resource == workloads.JOBS else ()
    return any(owner.kind == "ApplicationRelease" or _application_of(entry) for owner in owners)


def _health_of(states: list[ApplicationState]) -> HealthState:
    healths = (state.health for state in states)
    return min(healths, key=HEALTH_ORDER.__getitem__, default=HealthState.SUSPENDED)


def _summarize(
    key: Key, health: HealthState, services: list[wire.ApplicationSummary], remains: _Remains
) -> wire.ApplicationSummary:
    """Return the message for an application. `services` has the least healthy one first."""
    if len(services) < 2:
        text = services[0].object.summary if services else remains.summary
    elif health in (HealthState.HEALTHY, HealthState.SUSPENDED):
        text = format_count(len(services), "service")
    else:
        text = f"{services[0].object.name}: {services[0].object.summary}"
    return wire.ApplicationSummary(
        object=wire.ObjectHealth(
            **key._asdict(), kind=_KINDS[key.resource], health=health, summary=text[:TEXT_MAX]
        ),
        desired_pods=sum(each.desired_pods for each in services),
        ready_pods=sum(each.ready_pods for each in services),
        updated_pods=sum(each.updated_pods for each in services),
        images=sorted({image for each in services for image in each.images})[:IMAGES_MAX],
        creation_time=min((each.creation_time for each in services), default=remains.created),
    )
