"""The registry of the part `plan`, with which features extend `holdfast plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from holdfast.api.feature_table import register_features
from holdfast.api.rpc.v1.planning_pb2 import PlanReply

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.controllers.reconcile import Controller
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.simulation.outcome import WorkloadKey
    from holdfast.control.registry import Registry
    from holdfast.control.scheduler.table import NodeTable


class PlanCluster(NamedTuple):
    """The parts of a simulation, for work that takes too long for a controller's reconcile."""

    cache: Cache
    registry: Registry
    node_table: NodeTable
    """The simulated scheduler's table, to read only."""
    clock: Callable[[], float]
    rng: np.random.Generator


@dataclass(slots=True)
class SimulatedChange:
    """What is known about the planned change. The fields with defaults are set after it."""

    context: DiagnosisContext
    """The simulated cluster as it is now, and what the caller may read of it."""
    resources: Collection[str]
    """The resources that the change tries to write."""
    start_revision: int
    """The simulation's revision before the change."""
    dns_address: str
    written: Sequence[WorkloadKey] = ()
    """The objects whose writes were accepted."""
    reply: PlanReply = field(default_factory=PlanReply)
    routed_ports: Collection[tuple[str, str, int]] = ()
    """The namespace, name and port of each Service to which a route leads."""


class _WorkloadRemarks(Protocol):
    def __call__(self, entry: CacheEntry, *, replaces_pods: bool) -> Iterable[str]: ...


class PlanHooks:
    """What the features add to each simulation."""

    def __init__(self) -> None:
        self.controllers: list[Callable[[], Controller]] = []
        """The controllers that run only in simulations."""
        self.components: list[Callable[[PlanCluster], Coroutine[Any, Any, None]]] = []
        """They run in simulated time, until they are cancelled."""
        self.workload_remarks: list[_WorkloadRemarks] = []
        """Each returns clauses about one written workload."""
        self.reports: list[Callable[[SimulatedChange], None]] = []
        """Each adds to the reply, once the change has settled."""
        self.comparisons: list[Callable[[SimulatedChange], AbstractAsyncContextManager[None]]] = []
        """These are entered before the change, and left in reverse order after the reports."""

    def add_remarks(
        self, remarks: Callable[[DiagnosisContext, Sequence[WorkloadKey]], Iterable[str]]
    ) -> None:
        """Add a report that consists of sentences about the written objects."""
        self.reports.append(
            lambda change: change.reply.remarks.extend(remarks(change.context, change.written))
        )


@cache
def plan_hooks() -> PlanHooks:
    """Return the hooks of all features."""
    return register_features("control", "plan", PlanHooks())
