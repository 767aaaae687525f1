"""Runs one membership in one leader term: heartbeats, the list of members, and the features.

The features' view of the federation is published without waiting for the store, so that a slow or
full disk does not delay a failover. A membership ends when this cluster's own FederationMember is
being deleted. The features then stop and clean up, and that object goes last, so that a new leader
finishes what this one began.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

import structlog

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation
from holdfast.api.objects import conditions
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.events import EventInfo, EventSeverity, EventSource, object_reference
from holdfast.control.access import trust
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.federation import reports, writes
from holdfast.control.features.federation.links import PeerLink, printable
from holdfast.control.features.federation.members import (
    TICK_S,
    FederationView,
    MemberCluster,
    PeerState,
)
from holdfast.control.features.federation.peers import FederationContext, FederationFeature, Peers
from holdfast.control.informer import subscribed
from holdfast.control.store.engine import StoreError
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.rpc.v1.federation_pb2 import FederationReport
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.federation.local_cluster import LocalCluster
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Intent

RETRY_S = 2.0
"""The pause after a write or a feature has failed."""
SYNC_PAUSE_S = 0.05
"""The shortest time between two syncs."""
REFRESH_S = 30.0
"""How often the reason for a member's silence is updated."""
SOURCE = EventSource("federation")

log = structlog.get_logger()


class MembershipRunner:
    """Keeps this cluster in its federation, until it leaves or is removed."""

    def __init__(
        self,
        cluster: LocalCluster,
        features: Sequence[FederationFeature],
        recorder: EventRecorder,
        term: int,
    ) -> None:
        self._cluster = cluster
        self._features = features
        self._recorder = recorder
        self._term = term
        self._link_tasks = asyncio.TaskGroup()
        self._links = TaskDispatcher[str, PeerLink](self._link_tasks, self._send_heartbeats)
        self._view_outdated = asyncio.Event()
        self._store_outdated = asyncio.Event()
        self._validated: tuple[FederationReport | None, str] = (None, "")
        self.peers = Peers(self._view(None), lambda name: self._links[name].client)
        self._context = FederationContext(
            cluster.cache, cluster.registry, recorder, cluster.clock, term, self.peers
        )

    @property
    def received(self) -> dict[str, FederationReport]:
        """The latest report of each member that is not silent."""
        return {name: link.report for name, link in self._links.items() if link.report is not None}

    def on_announced(self, name: str, endpoints: tuple[str, ...]) -> None:
        """Record the endpoints that a member named in its heartbeat."""
        if name in self._links:
            self._links[name].announced = endpoints

    def wake(self) -> None:
        """Bring the view and the stored members up to date soon."""
        self._view_outdated.set()
        self._store_outdated.set()

    async def run(self) -> None:
        """Return when the membership has ended, and nothing of it is left in the store."""
        if not self._is_leaving():
            await self._participate()
        for feature in self._features:
            if feature.clean_up is not None:
                await _until_done(feature.name, partial(feature.clean_up, self._context))
        await _until_done("members", self._delete_members)
        log.info("left the federation")

    async def _participate(self) -> None:
        with subscribed(
            self._cluster.cache, lambda _: self.wake(), federation.RESOURCE, trust.KEY.resource
        ):
            # The features end before the links, whose clients they use.
            async with self._link_tasks:
                self._update_view()
                async with asyncio.TaskGroup() as group:
                    work = [self._keep_running(feature) for feature in self._features]
                    tasks = list(map(group.create_task, (self._tick(), self._store(), *work)))
                    while not self._is_leaving():
                        self._view_outdated.clear()
                        self._update_view()
                        await self._view_outdated.wait()
                    for task in tasks:
                        task.cancel()
                self._links.sync({})

    def _is_leaving(self) -> bool:
        local = self._cluster.local_entry()
        return local is None or bool(local.message.metadata.HasField("deletionTimestamp"))

    async def _keep_running(self, feature: FederationFeature) -> None:
        while True:
            await _until_done(feature.name, partial(feature.run, self._context))
            await asyncio.sleep(RETRY_S)

    async def _tick(self) -> None:
        time = asyncio.get_running_loop().time
        while True:
            started_at = time()
            await asyncio.sleep(TICK_S)
            for link in self._links.values():
                link.tick(time() - started_at)

    def _update_view(self) -> None:
        """Keep one link for each other member, and publish the view."""
        peers = {
            member.metadata.name: member
            for member in self._cluster.members()
            if not federation.is_local(member)
        }
        for name, link in list(self._links.items()):
            if name in peers:
                if peers[name].spec.publicKey != link.member.spec.publicKey:
                    link.forget()
                link.member = peers[name]
            else:
                self._links.stop(name)
        for name, member in peers.items():
            if name not in self._links:
                link = PeerLink(member, self._cluster.authorization_for(name), self.wake)
                self._links.start(name, link)
        self.peers.publish(self._view(self.peers.view))

    async def _send_heartbeats(self, link: PeerLink) -> None:
        heartbeats = partial(link.run, self._cluster.published_endpoints)
        await _until_done(f"link to {link.member.metadata.name}", heartbeats)

    def _view(self, previous: FederationView | None) -> FederationView:
        stored = self._cluster.members()
        local = federation.local_member(stored)
        assert local is not None
        members = {}
        for member in stored:
            name, spec = member.metadata.name, member.spec
            state = self._state_of(member)[0]
            before = previous.members.get(name) if previous else None
            members[name] = MemberCluster(
                name=name,
                labels=dict(member.metadata.labels),
                state=state,
                since=before.since if before and before.state is state else self._cluster.clock(),
                may_coordinate=spec.mayCoordinate,
                pod_ranges=tuple(spec.podCIDRs),
                service_ranges=tuple(spec.serviceCIDRs),
                cluster_id=spec.clusterID,
            )
        own = local.spec.membership
        return FederationView(
            local.metadata.name, own.coordinator, own.epoch, members, own.federationID
        )

    def _state_of(self, member: FederationMember) -> tuple[PeerState, str]:
        if federation.is_local(member):
            return PeerState.REACHABLE, ""
        link = self._links.get(member.metadata.name)
        if link is None:
            return PeerState.UNKNOWN, ""
        return link.liveness.state, link.liveness.message

    async def _store(self) -> None:
        """Keep the stored members and their statuses up to date."""
        while True:
            self._store_outdated.clear()
            await _until_done("members", self._sync)
            await asyncio.sleep(SYNC_PAUSE_S)
            await wait_for_event(self._store_outdated, REFRESH_S)

    async def _sync(self) -> None:
        try:
            await self._sync_list()
        finally:
            task = asyncio.current_task()
            if task is not None and not task.cancelling():
                await self._sync_statuses()

    async def _sync_list(self) -> None:
        cluster, received = self._cluster, self.received
        local, stored, facts = cluster.local_entry(), cluster.members(), cluster.facts()
        assert local is not None
        name = reports.source_of(stored, received, facts.cluster_id)
        source = received.get(name)
        if source is not None and not reports.lists(source, local.message):
            await self._commit([writes.delete(local)])
            self._record(local, EventSeverity.WARNING, "Removed", f'"{name}" removed this cluster')
            return
        if source is not None and (problem := self._problem_of(source)):
            message = f'the member list of "{name}" is ignored: {problem}'
            self._record(local, EventSeverity.WARNING, "InvalidMemberList", message)
            source = None
        desired = reports.desired_members(stored, source, received, facts)
        await self._commit(writes.differences(cluster.entries(), desired))
        before = local.message.spec.membership
        if source is not None and source.membership.coordinator != before.coordinator:
            message = (
                f'"{source.membership.coordinator}" has taken over from "{before.coordinator}"'
            )
            self._record(local, EventSeverity.NORMAL, "CoordinatorChanged", message)

    def _problem_of(self, report: FederationReport) -> str:
        if self._validated[0] is not report:
            self._validated = report, printable(reports.report_problem(report))
        return self._validated[1]

    async def _sync_statuses(self) -> None:
        cluster, intents, transitions = self._cluster, [], []
        local = cluster.local_entry()
        assert local is not None
        coordinator, now = local.message.spec.membership.coordinator, cluster.clock()
        for entry in cluster.entries():
            state, message = self._state_of(entry.message)
            if entry.key == local.key and cluster.is_restored(entry.message):
                message = reports.RESTORED
            if intent := writes.status_update(entry, coordinator, state, message, now):
                intents.append(intent)
                if _is_silent(intent.message) != _is_silent(entry.message):
                    transitions.append((entry, state, message))
        await self._commit(intents)
        for entry, state, message in transitions:
            if state is PeerState.SILENT:
                self._record(entry, EventSeverity.WARNING, "MemberSilent", message)
            else:
                self._record(entry, EventSeverity.NORMAL, "MemberReachable", "it answers again")

    async def _delete_members(self) -> None:
        entries = self._cluster.entries()
        await self._commit([writes.delete(entry, federation.FINALIZER) for entry in entries])

    async def _commit(self, intents: Sequence[Intent]) -> None:
        if intents:
            await self._cluster.commit(intents, self._term)

    def _record(self, entry: CacheEntry, severity: EventSeverity, reason: str, text: str) -> None:
        log.info("federation", member=entry.key.name, reason=reason, message=text)
        about = object_reference(kinds.by_resource(federation.RESOURCE), entry.message)
        self._recorder.record(RecordedEvent(about, EventInfo(severity, reason, text), SOURCE))


def _is_silent(member: FederationMember) -> bool:
    reachable = conditions.condition(member.status.conditions, federation.REACHABLE)
    return reachable is not None and reachable.status == "False"


async def _until_done(name: str, work: Callable[[], Awaitable[None]]) -> None:
    """Repeat work until it returns. What another cluster sends must not end the control node."""
    while True:
        try:
            return await work()
        except (ApiError, StoreError) as error:
            log.warning("federation work failed, retrying", work=name, error=str(error))
        except Exception:
            log.exception("federation work failed, retrying", work=name)
        task = asyncio.current_task()
        if task is not None and task.cancelling():  # The error replaced the cancellation.
            raise asyncio.CancelledError
        await asyncio.sleep(RETRY_S)
