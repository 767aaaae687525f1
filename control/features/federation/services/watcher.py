"""Installs the CRDs of the Multi-Cluster Services API, and watches the other members' exports."""

from __future__ import annotations

import asyncio

from holdfast.api.client import Client, Event, EventType, Reflector
from holdfast.api.client.reflector import key_of
from holdfast.api.features.federation import multicluster
from holdfast.api.objects import topology
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.features.federation.crds import MCS_API
from holdfast.control.features.federation.members import PeerState
from holdfast.control.features.federation.peers import FederationContext, FederationFeature
from holdfast.control.features.federation.services.copies import ExportCopyController
from holdfast.control.registry.shipped_crds import install_crds
from holdfast.control.taskgroup import run_together


class ExportWatcher:
    """Passes the other members' ExportedServices to an `ExportCopyController`, and runs it."""

    def __init__(self, context: FederationContext) -> None:
        self._context = context
        self._controller = ExportCopyController()
        self._runner = ControllerRunner(
            context.cache, context.registry, [self._controller], context.clock, context.recorder
        )

    async def run(self) -> None:
        """Run until cancelled."""
        context = self._context
        await install_crds(context.registry, context.cache, MCS_API)
        await run_together(
            self._runner.run(context.term), context.peers.for_each_peer(self._follow)
        )

    async def _follow(self, cluster: str, client: Client) -> None:
        """Watch one member, and start over when it returns from silence.

        Its endpoints get traffic again at that moment, while the old watch may still be waiting on
        a dead connection or to retry.
        """
        while True:
            async with asyncio.TaskGroup() as group:
                watch = group.create_task(self._watch(cluster, client))
                await self._wait_for_state(cluster, PeerState.SILENT)
                await self._wait_for_state(cluster, PeerState.REACHABLE)
                watch.cancel()

    async def _watch(self, cluster: str, client: Client) -> None:
        def report(events: list[Event]) -> None:
            changes = {
                key_of(event.object): None if event.type is EventType.DELETED else event.object
                for event in events
            }
            keys = self._controller.observe(self._context.cache, cluster, changes)
            self._runner.enqueue(self._controller, keys)

        async def report_empty_list() -> None:
            await reflector.synced.wait()
            report([])

        reflector = Reflector(
            client,
            multicluster.EXPORTED_SERVICES,
            on_batch=report,
            labels=f"{topology.SOURCE_CLUSTER_LABEL}={cluster}",
            latest_only=True,
        )
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(report_empty_list())
                await reflector.run()
        finally:
            self._controller.forget(cluster)

    async def _wait_for_state(self, cluster: str, state: PeerState) -> None:
        await self._context.peers.wait_until(
            lambda view: cluster in view.members and view.members[cluster].state is state
        )


FEATURE = FederationFeature("multicluster-services", lambda context: ExportWatcher(context).run())
