"""The components that run only on the leader: controllers, scheduler, node sessions and others.

`control.manager` runs them in each term that this control node leads. The controllers, the
scheduler and the Event recorder are built again for each term, so that no state from one term leaks
into the next. A follower builds them in advance (see `standby`). Events that a term has not written
are dropped when it ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access.client_signer import issue_certificate
from holdfast.control.aggregation.autoregister import REGISTRATION as AUTOREGISTER
from holdfast.control.aggregation.reconciler import ApiServiceReconciler
from holdfast.control.cluster.format_upgrade import FormatUpgrader
from holdfast.control.cluster.manager import ControllerInputs, ControlManager, LeaderTerm, Running
from holdfast.control.cluster.standby import ControlLoops, WarmStandby
from holdfast.control.controllers import create_controllers
from holdfast.control.controllers.registration import ControllerCredentials
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.manager import Component
from holdfast.control.migrations.objects import ObjectMigrator
from holdfast.control.planning.advice import SmallestChangeAdvisor
from holdfast.control.planning.rebalancer import Rebalancer
from holdfast.control.registry import bootstrap
from holdfast.control.registry.shipped_crds import install_crds
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.control.store.engine import StoreError
from holdfast.control.webhooks.prober import WebhookProber

if TYPE_CHECKING:
    from holdfast.control.cluster.api_endpoints import ApiEndpointsReconciler
    from holdfast.control.cluster.floating_address import FloatingAddress
    from holdfast.control.controllers.workqueue import WorkQueue
    from holdfast.control.recorder import EventRecorder

RETRY_S = 0.1
TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME)
"""The errors after which bootstrap is retried. They can also mean that the term is over."""

log = structlog.get_logger()


class TermComponents:
    """Lists the leader's components, and holds the state that they share within a term.

    `api_endpoints` maintains the endpoints of the `kubernetes` Service. `floating_address` is the
    virtual IP for kubectl, or None if the cluster has none.
    """

    def __init__(
        self,
        manager: ControlManager,
        api_endpoints: ApiEndpointsReconciler,
        floating_address: FloatingAddress | None,
    ) -> None:
        self._manager = manager
        self._api_endpoints = api_endpoints
        self._floating_address = floating_address
        self._migrator = ObjectMigrator(manager.engine, manager.registry, manager.hooks.migrations)
        self._format_upgrader = manager.format_upgrader = FormatUpgrader(
            self._migrator,
            manager.member_list.releases,
            self._bootstrap,
            manager.hooks.format_holds,
        )
        manager.planner.hooks.live_data += (
            lambda: manager.registry.admission_history,
            lambda: manager.term.runner.failures if manager.term else None,
        )
        self._recorder = manager.new_recorder()
        self.standby = WarmStandby(manager.cache, self._build_loops, manager.rng)
        self._loops: ControlLoops | None = None
        self._term: LeaderTerm | None = None
        self.scheduler: SchedulerLoop | None = None
        """The scheduler of the latest term that this control node led, for /metrics."""

    def components(self) -> list[Component]:
        """Return the components in the order in which they start.

        The Event recorder must precede the components that use it, and the scheduler those that
        read its node table.
        """
        manager, hooks, floating = self._manager, self._manager.hooks, self._floating_address
        component = partial(Component, needs_leadership=True)
        later = {"scheduler": self._run_scheduler, **hooks.leader_components}
        if manager.config.moves_per_minute:
            later["rebalancer"] = self._run_rebalancer
        return [
            component("bootstrap", start=self._bootstrap),
            component("members", run=lambda _: manager.member_list.lead()),
            component("api-endpoints", run=self._api_endpoints.lead),
            component("floating-address", run=(lambda _: floating.lead()) if floating else None),
            component("format-upgrade", run=self._format_upgrader.run),
            component("encryption", run=manager.encryption.run),
            component("node-sessions", run=manager.sessions.run),
            component("quotas", run=lambda _: manager.registry.quotas.run()),
            component("event-recorder", run=self._run_recorder),
            *(
                component(name, run=partial(self._with_recorder, run))
                for name, run in hooks.before_controllers.items()
            ),
            component("controllers", run=self._run_controllers),
            *(component(name, run=partial(self._with_term, run)) for name, run in later.items()),
            component("api-service-status", run=self._run_api_service_status),
            component("webhook-prober", run=self._run_webhook_prober),
        ]

    @property
    def events_waiting(self) -> int:
        """The number of this term's Events that are not written yet, for /metrics."""
        return self._recorder.waiting

    @property
    def events_dropped(self) -> int:
        """The number of Events dropped in this term, for /metrics."""
        return self._recorder.dropped

    @property
    def workqueues(self) -> dict[str, WorkQueue]:
        """The workqueues of the latest term by controller name, for /metrics."""
        return self._term.runner.queues if self._term else {}

    # These methods build their object at once and return its coroutine, so that a later component
    # can use what an earlier one has built.

    def _run_recorder(self, number: int) -> Running:
        if self._loops is not None:
            self._loops.close()
        self._loops = self.standby.take()
        self._recorder, self.scheduler = self._loops.recorder, self._loops.scheduler
        return self._recorder.run(number)

    def _with_recorder(self, run: Callable[[int, EventRecorder], Running], number: int) -> Running:
        return run(number, self._recorder)

    def _run_controllers(self, number: int) -> Running:
        manager, loops, routing = self._manager, self._loops, self._controller_inputs().routing
        assert loops is not None, "the Event recorder starts first"
        term = self._term = LeaderTerm(
            number, loops.recorder, loops.controllers, loops.runner, loops.scheduler.table
        )

        async def run() -> None:
            manager.term, is_congested = term, manager.sessions.write_gate.is_congested
            try:
                await term.runner.run(number, routing, is_congested)
            finally:
                manager.term = None

        return run()

    def _with_term(self, run: Callable[[LeaderTerm], Running], _number: int) -> Running:
        assert self._term is not None, "the controllers start first"
        return run(self._term)

    def _run_scheduler(self, term: LeaderTerm) -> Running:
        scheduler, sessions = self.scheduler, self._manager.sessions
        assert scheduler is not None
        self._manager.planner.lead(term.node_table)
        sessions.observe_sessions(term.node_table.set_session)

        async def run() -> None:
            await sessions.wait_for_first_nodes()
            await scheduler.run(term.number, sessions.write_gate.is_congested)

        return run()

    def _run_api_service_status(self, number: int) -> Running:
        manager = self._manager
        return ApiServiceReconciler(
            manager.cache, manager.registry, manager.catalog, manager.clock, number
        ).run()

    def _run_webhook_prober(self, _number: int) -> Running:
        manager = self._manager
        return WebhookProber(
            manager.cache, manager.webhooks, manager.registry.admission_history
        ).run()

    def _run_rebalancer(self, term: LeaderTerm) -> Running:
        manager, rate = self._manager, self._manager.config.moves_per_minute
        return Rebalancer(
            manager.cache, manager.registry, term.node_table, manager.new_rng(), manager.clock, rate
        ).run(term.number)

    def _controller_inputs(self) -> ControllerInputs:
        inputs = ControllerInputs(self._manager.drivers, [AUTOREGISTER])
        for configure in self._manager.hooks.controller_inputs:
            configure(inputs)
        return inputs

    def _build_loops(self) -> ControlLoops:
        manager, inputs = self._manager, self._controller_inputs()
        recorder, sessions = manager.new_recorder(), manager.sessions
        cache, registry, clock = manager.cache, manager.registry, manager.clock
        credentials = ControllerCredentials(
            ca_pem=manager.ca.pem,
            certify=partial(issue_certificate, manager.ca),
            issue_token=manager.account_tokens.issue_for_secret,
            authentication_data=manager.catalog.backends.front.authentication_config,
        )
        controllers = create_controllers(
            sessions.pod_metrics,
            manager.tolerations,
            credentials,
            inputs.extra,
            registry.ranges.dns_ip,
            inputs.requests,
        )
        runner = ControllerRunner(
            cache,
            registry,
            controllers,
            clock,
            recorder,
            inputs.drivers,
            sessions.subscribe_metrics,
            manager.node_images,
        )
        rng, advisor = manager.new_rng(), SmallestChangeAdvisor(manager.new_rng())
        scheduler = SchedulerLoop(
            cache, registry, recorder, clock, rng, advisor, packs=manager.config.packs
        )
        return ControlLoops(recorder, controllers, runner, scheduler)

    async def _bootstrap(self) -> None:
        """Create the built-in objects and keys, retrying transient errors. Raises ApiError."""
        while True:
            try:
                await self._migrator.raise_old_store()
                await bootstrap(self._manager.registry)
                for bundle in self._manager.hooks.crds:
                    await install_crds(self._manager.registry, self._manager.cache, bundle)
                for create_objects in self._manager.hooks.bootstrap:
                    await create_objects()
                await self._manager.encryption.begin()  # before anything can write a Secret
                await self._manager.account_tokens.ensure_key()
                await self._manager.member_list.announce()
            except (ApiError, StoreError) as error:
                if isinstance(error, ApiError) and error.reason not in TRANSIENT:
                    raise
                log.info("bootstrap failed, retrying", why=str(error))
                await asyncio.sleep(RETRY_S)
            else:
                return
