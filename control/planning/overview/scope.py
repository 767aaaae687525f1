"""One caller's view of the cluster for one summary, and helpers that all summaries share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, TypeVar

import structlog

from holdfast.api.objects import owners
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.api.selectors.searches import RowSearch
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem, first_of
from holdfast.control.planning.diagnosis.rules import CLUSTER
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.overview.tracker import SuspectTracker
    from holdfast.control.store.commands import Key

log = structlog.get_logger()
Item = TypeVar("Item")

LIMIT_DEFAULT = 50
LIMIT_MAX = 200
TEXT_MAX = 700
"""The most characters of a cause or a summary."""


class HealthState(StrEnum):
    """The values of `ObjectHealth.health`, in the order in which lists show them."""

    DEGRADED = "Degraded"
    UNKNOWN = "Unknown"
    PROGRESSING = "Progressing"
    HEALTHY = "Healthy"
    SUSPENDED = "Suspended"


HEALTH_ORDER = {state: position for position, state in enumerate(HealthState)}


class OverviewScope:
    """The objects of one namespace, or of all for "", that one caller may list."""

    def __init__(
        self,
        cache: Cache,
        tracker: SuspectTracker,
        caller: DiagnosisContext,
        namespace: str,
    ) -> None:
        self.cache = cache
        self.tracker = tracker
        self.caller = caller
        self.namespace = namespace
        caller.is_brief = True
        self.slices = Slices()
        self.unmeasured: dict[Key, str] = {}
        """What `find_problems` could not evaluate, and why."""

        self._workloads: dict[str, CacheEntry | None] = {}

    def includes(self, resource: str, namespace: str) -> bool:
        """Return whether the objects of a resource in a namespace belong to the summary."""
        return self.namespace in ("", namespace) and (
            self.caller.may("list", resource) or self.caller.may("list", resource, namespace)
        )

    async def entries(self, resource: str) -> AsyncIterator[CacheEntry]:
        """Yield the included objects of a resource, pausing between time slices."""
        for entry in self.cache.list(resource, self.namespace):
            await self.slices.pause()
            is_included = self.includes(resource, entry.key.namespace)
            if is_included and not self.caller.rules.override_of(self.caller, entry):
                yield entry

    def examine(self, entry: CacheEntry) -> Diagnosis:
        """Return the health of an object. A rule that fails must not hide the other objects."""
        try:
            return self.caller.rules.examine(self.caller, entry)
        except Exception as error:
            return rule_failure(entry.key, error)

    def workload_of(self, entry: CacheEntry) -> CacheEntry | None:
        """Return the outermost workload that controls an object, readable or not, or None."""
        if not entry.owner:
            return None
        if entry.owner not in self._workloads:
            self._workloads[entry.owner] = None  # This ends a cycle of owners.
            reference = owners.controller_of(entry.message.metadata)
            assert reference is not None, "the index has its owner"
            resource = workloads.OWNERS_BY_KIND.get(reference.kind, "")
            owner = self.cache.get(resource, entry.key.namespace, reference.name)
            if owner is not None and owner.message.metadata.uid == reference.uid:
                self._workloads[entry.owner] = self.workload_of(owner) or owner
        return self._workloads[entry.owner]

    def kind_of(self, key: Key) -> str:
        """Return the kind of an object, or "Cluster" for a part of the cluster."""
        return "Cluster" if key.resource == CLUSTER else by_resource(self.cache, key.resource).kind

    def name_of(self, key: Key) -> str:
        """Return an object's name as commands take it, such as "deployment/web"."""
        return f"{self.kind_of(key).lower()}/{key.name}"

    def health(self, key: Key, state: HealthState, summary: str) -> wire.ObjectHealth:
        """Return the message that identifies an object and gives its state."""
        return wire.ObjectHealth(
            resource=key.resource,
            kind=self.kind_of(key),
            namespace=key.namespace,
            name=key.name,
            health=state,
            summary=summary[:TEXT_MAX],
        )


def rule_failure(key: Key, error: Exception) -> Diagnosis:
    """Return the health of an object, or of a part of the cluster, whose rule has raised."""
    log.debug("a health rule failed", key="/".join(key), exc_info=error)
    diagnosis, cause = Diagnosis(), f"Holdfast cannot examine it ({type(error).__name__})"
    diagnosis.report("HealthUnknown", cause, "report this as a bug", subject=key)
    return diagnosis


def health_of(diagnosis: Diagnosis) -> tuple[HealthState, HealthProblem | None]:
    """Return how a list shows an object, and the problem that decides it."""
    shared = [problem for part in diagnosis.shared.values() for problem in part.lasting()]
    if problem := first_of(diagnosis.lasting() or shared):
        return HealthState.DEGRADED, problem
    problem = diagnosis.obstacle()
    if diagnosis.unmeasured and problem is None:
        return HealthState.UNKNOWN, None
    return HealthState.PROGRESSING if problem else HealthState.HEALTHY, problem


def matches(request: wire.OverviewRequest, key: Key) -> bool:
    """Return whether an object's name or namespace contains the request's search text."""
    text = request.search.strip().lower()
    return text in key.name or text in key.namespace


def search_of(request: wire.OverviewRequest) -> RowSearch:
    """Return the search of a list of applications or nodes."""
    return RowSearch(request.search, has_labels=True)


def texts_of(health: wire.ObjectHealth) -> tuple[str, ...]:
    """Return what a list shows of any object, for a search."""
    return f"{health.namespace}/{health.name}", health.kind, health.health, health.summary


def window(request: wire.OverviewRequest, items: Sequence[Item]) -> Sequence[Item]:
    """Return the items that the request's offset and limit select."""
    return items[request.offset : request.offset + min(request.limit or LIMIT_DEFAULT, LIMIT_MAX)]
