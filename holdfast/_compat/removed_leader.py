"""The class that ran a leader's components in release 0.2.0, before `control.manager` did.

It is reached only through `renamed.toml`, and runs only the components that the release had.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.control.access.client_signer import issue_certificate
from holdfast.control.aggregation.autoregister import AutoRegisterController
from holdfast.control.aggregation.reconciler import ApiServiceReconciler
from holdfast.control.cluster.format_upgrade import FormatUpgrader
from holdfast.control.cluster.leader import RETRY_S, TRANSIENT
from holdfast.control.controllers import create_controllers
from holdfast.control.controllers.ca_publisher import AuthenticationTrustController, RootCaPublisher
from holdfast.control.controllers.certificates import CsrSigningController
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.planning.advice import SmallestChangeAdvisor
from holdfast.control.planning.rebalancer import Rebalancer
from holdfast.control.registry import Registry, bootstrap
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.control.store.engine import StoreError
from holdfast.control.taskgroup import run_together

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.aggregation.catalog import DiscoveryCatalog
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.api_endpoints import ApiEndpointsReconciler
    from holdfast.control.cluster.member_list import MemberList
    from holdfast.control.controllers.reconcile import Controller
    from holdfast.control.planning.planner import Planner
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.sessions.drivers import CsiCaller
    from holdfast.control.sessions.sessions import NodeSessions
    from holdfast.control.store.encryption.rotation import DataKeyManager


class Leader:
    """Runs a leader's components. Set the optional ones as attributes before you call `lead`."""

    drivers: CsiCaller | None = None
    planner: Planner | None = None
    authority: CertificateAuthority | None = None
    gateways: ApiEndpointsReconciler | None = None
    catalog: DiscoveryCatalog | None = None
    encryption: DataKeyManager | None = None
    packs = False
    moves_per_minute = 0

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        sessions: NodeSessions,
        roster: MemberList,
        clock: Callable[[], float],
        recorder: Callable[[], EventRecorder],
        rng: Callable[[], np.random.Generator],
    ) -> None:
        self.begun = asyncio.Event()
        """Set when the first term's components have been built."""
        self._cache = cache
        self._registry = registry
        self._sessions = sessions
        self._members = roster
        self._clock = clock
        self._new_recorder = recorder
        self._new_rng = rng
        self._recorder = recorder()

    @property
    def notes_waiting(self) -> int:
        """The number of this term's Events that are not written yet."""
        return self._recorder.waiting

    @property
    def notes_dropped(self) -> int:
        """The number of Events that this term has dropped."""
        return self._recorder.dropped

    async def lead(self, term: int) -> None:
        """Run the components until cancelled, or until one of them raises."""
        await self._bootstrap()
        cache, registry, clock, rng = self._cache, self._registry, self._clock, self._new_rng
        recorder = self._recorder = self._new_recorder()
        subscribe = self._sessions.subscribe_metrics
        runner = ControllerRunner(
            cache, registry, self._controllers(), clock, recorder, self.drivers, subscribe
        )
        scheduler = SchedulerLoop(
            cache, registry, recorder, clock, rng(), SmallestChangeAdvisor(rng()), packs=self.packs
        )
        if self.planner:
            self.planner.lead(scheduler.table)
        upgrader = FormatUpgrader(registry, self._members.releases, self._bootstrap)
        components = (upgrader, self.encryption, self._sessions, recorder, runner, scheduler)
        work = [self._members.lead(), registry.quotas.run()]
        work += [component.run(term) for component in components if component is not None]
        if self.gateways:
            work.append(self.gateways.lead(term))
        if self.catalog:
            work.append(ApiServiceReconciler(cache, registry, self.catalog, clock, term).run())
        if rate := self.moves_per_minute:
            work.append(Rebalancer(cache, registry, scheduler.table, rng(), clock, rate).run(term))
        self.begun.set()
        await run_together(*work)

    def _controllers(self) -> list[Controller]:
        controllers = create_controllers(self._sessions.pod_metrics)
        if self.authority:
            certify = partial(issue_certificate, self.authority)
            controllers += [RootCaPublisher(self.authority.pem), CsrSigningController(certify)]
        if self.catalog:
            trust = self.catalog.backends.front.authentication_config
            controllers += [AutoRegisterController(), AuthenticationTrustController(trust)]
        return controllers

    async def _bootstrap(self) -> None:
        while True:
            try:
                await bootstrap(self._registry)
                if self.encryption:
                    await self.encryption.begin()
                await self._members.announce()
            except (ApiError, StoreError) as error:
                if isinstance(error, ApiError) and error.reason not in TRANSIENT:
                    raise
                await asyncio.sleep(RETRY_S)
            else:
                return
