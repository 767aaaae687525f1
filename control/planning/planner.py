"""The entry point to planning for a control node's RPC services.

One `Planner` lives as long as the process. It receives the scheduler's table at the start of each
leader term (`lead`), and cannot answer queries that need the table before that. The code of a query
is imported when it is first asked.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.control.controllers.tainteviction import DEFAULTS, DefaultTolerations
from holdfast.control.planning import drains, rebalancing
from holdfast.control.planning.diagnosis.context import DiagnosisContext, Permits, permit_all
from holdfast.system.process import imports

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.control.cache import Cache
    from holdfast.control.planning.losses import LossForecast
    from holdfast.control.planning.overview.tracker import SuspectTracker
    from holdfast.control.planning.why import Readable
    from holdfast.control.registry import AddressRanges, IdGenerator
    from holdfast.control.scheduler.table import NodeTable, PodKey


@dataclass(frozen=True, slots=True)
class SimulationDependencies:
    """What a simulation needs besides the objects."""

    clock: Callable[[], float]
    """Returns Unix seconds."""
    rng: Callable[[], np.random.Generator]
    ids: IdGenerator
    ranges: AddressRanges


_Explainer = Callable[[DiagnosisContext, Any], Awaitable["wire.ConnectionReply"]]


@dataclass
class PlannerHooks:
    """What the features of a running control node add to its planner."""

    live_data: list[Callable[[], object]] = field(default_factory=list)
    """Each returns an object that health rules can get from `DiagnosisContext.find`."""
    explainers: dict[type, _Explainer] = field(default_factory=dict)
    """The functions that explain a path through the network, by the class of their request."""


class Planner:
    """Answers what-if queries: `holdfast why`, `plan`, `rebalance` and the check before a drain.

    `tolerations` says how long pods stay on a failed node. In the methods, `readable` returns
    whether the caller may read a namespace's pods, and `permits` authorizes any other read for the
    caller.
    """

    def __init__(
        self,
        cache: Cache,
        dependencies: SimulationDependencies,
        tolerations: DefaultTolerations = DEFAULTS,
        *,
        hooks: PlannerHooks | None = None,
    ) -> None:
        self.hooks = hooks or PlannerHooks()
        self._tolerations = tolerations
        self._cache = cache
        self._dependencies = dependencies
        self._table: NodeTable | None = None
        self._simulation_lock = asyncio.Lock()  # one at a time: each copies the whole state

    @cached_property
    def suspects(self) -> SuspectTracker:
        """The tracker that all overviews and surveys share."""
        from holdfast.control.planning.overview.tracker import SuspectTracker

        return SuspectTracker(self._cache)

    def lead(self, table: NodeTable) -> None:
        """Store the scheduler's node table. Call this at the start of each leader term."""
        self._table = table

    async def why(
        self,
        resource: str,
        namespace: str,
        name: str,
        readable: Readable,
        permits: Permits = permit_all,
    ) -> wire.WhyReply:
        """Answer `holdfast why`. Raises ApiError (Unavailable) before the scheduler has started."""
        await imports.preload("holdfast.control.planning.why")
        from holdfast.control.planning.why import WhyQuery

        rng, now = self._dependencies.rng(), self._dependencies.clock()
        query = WhyQuery(
            self._cache, self.node_table(), rng, readable, permits, now, self._tolerations
        )
        return await query.answer(resource, namespace, name, self.live_data())

    async def explain(
        self, request: wire.ConnectionRequest | wire.UrlRequest, permits: Permits = permit_all
    ) -> wire.ConnectionReply:
        """Answer `holdfast why connection` or `holdfast why URL`.

        Raises ApiError if the request is invalid, or names what is missing or not readable.
        """
        context = DiagnosisContext(self._cache, self._dependencies.clock(), permits)
        context.live = self.live_data()
        return await self.hooks.explainers[type(request)](context, request)

    async def moves(self, most: int, readable: Readable) -> wire.MovesReply:
        """Answer `holdfast rebalance` with up to `most` moves. Raises the same error as `why`."""
        rng = self._dependencies.rng()
        return await rebalancing.plan_moves(self._cache, self.node_table(), rng, most, readable)

    async def drain(self, nodes: Sequence[str], pods: Sequence[PodKey]) -> wire.DrainReply:
        """Return those of `pods` whose replacements would find no node after a drain of `nodes`.

        Raises the same error as `why`.
        """
        return await drains.find_stranded(
            self._cache, self.node_table(), self._dependencies.rng(), nodes, pods
        )

    async def losses(self) -> LossForecast:
        """Return what predicts the loss of any one node. Raises the same error as `why`."""
        await imports.preload("holdfast.control.planning.losses")
        from holdfast.control.planning.losses import LossForecast

        forecast = LossForecast(self._cache, self._dependencies.rng(), self._tolerations)
        await forecast.load(self.node_table())
        return forecast

    def live_data(self) -> Sequence[object]:
        """Return what health rules can get from `DiagnosisContext.find`, to read only."""
        return [read() for read in self.hooks.live_data]

    def node_table(self) -> NodeTable:
        """Return the scheduler's table, to read only. Raises the same error as `why`."""
        if self._table is None:
            raise ApiError(Reason.UNAVAILABLE, "the scheduler is just starting: try again")
        return self._table

    async def plan(
        self,
        request: wire.PlanRequest,
        who: Identity,
        readable: Readable,
        permits: Permits = permit_all,
    ) -> wire.PlanReply:
        """Answer `holdfast plan`. Only one simulation runs at a time, so further plans wait."""
        await imports.preload("holdfast.control.planning.simulation.dry_run")
        from holdfast.control.planning.simulation.dry_run import PlanSimulation, target_of

        async with self._simulation_lock:
            simulation = PlanSimulation(
                self._cache, self._dependencies, map(target_of, request.writes)
            )
            try:
                return await simulation.run(request, who, readable, permits)
            finally:
                await simulation.close()
