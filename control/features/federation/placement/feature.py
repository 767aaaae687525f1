"""Runs the placement controllers in the leader of a member, and watches the other members for them.

The controllers are created anew for each coordinator and epoch. The watches of a peer run only
while it is reachable, and start with a complete list, so nothing from before an outage is used.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api import identity
from holdfast.api.client.events import Event, EventType
from holdfast.api.client.reflector import Reflector
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import placements
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.features.federation.members import FederationView, PeerState
from holdfast.control.features.federation.peers import FederationContext, FederationFeature
from holdfast.control.features.federation.placement.applier import PlacementApplier
from holdfast.control.features.federation.placement.controllers import PlacementControllers
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.control.features.federation.peers import Peers


async def run(context: FederationContext) -> None:
    """Carry out Placements until cancelled."""
    while True:
        await _run_epoch(context)


async def _run_epoch(context: FederationContext) -> None:
    """Run the controllers until the coordinator or the epoch changes."""
    peers, first = context.peers, context.peers.view
    controllers = PlacementControllers(
        context.cache,
        first,
        lambda controller, keys: runner.enqueue(controller, keys),
    )
    runner: ControllerRunner = ControllerRunner(
        context.cache, context.registry, controllers.all, context.clock, context.recorder
    )

    def has_ended(view: FederationView) -> bool:
        return (view.coordinator, view.epoch) != (first.coordinator, first.epoch)

    def on_view(view: FederationView) -> None:
        if not has_ended(view):
            controllers.set_federation(view)

    unsubscribe = peers.subscribe(on_view)
    try:
        async with asyncio.TaskGroup() as group:
            follow = partial(_follow, peers, controllers, first)
            tasks = [
                group.create_task(runner.run(context.term)),
                group.create_task(peers.for_each_peer(follow)),
            ]
            await peers.wait_until(has_ended)
            for task in tasks:
                task.cancel()
    finally:
        unsubscribe()


async def _follow(
    peers: Peers,
    controllers: PlacementControllers,
    first: FederationView,
    member: str,
    client: Client,
) -> None:
    """Watch a peer's reports, and the coordinator's records, whenever that peer is reachable."""

    def is_reachable(view: FederationView) -> bool:
        return member in view.members and view.members[member].state is PeerState.REACHABLE

    labels = "" if first.coordinates else placements.AVAILABLE
    while True:
        await peers.wait_until(is_reachable)
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(_watch_reports(controllers, member, client, labels))]
            if member == first.coordinator:
                tasks.append(group.create_task(_watch_records(controllers, first.name, client)))
            await peers.wait_until(lambda view: not is_reachable(view))
            for task in tasks:
                task.cancel()


async def _watch_reports(
    controllers: PlacementControllers, member: str, client: Client, labels: str
) -> None:
    def on_batch(batch: list[Event]) -> None:
        controllers.update_reports(member, _changes(batch))

    try:
        await Reflector(
            client, placements.REPORTS, on_batch=on_batch, labels=labels, latest_only=True
        ).run()
    finally:
        controllers.forget_reports(member)


async def _watch_records(controllers: PlacementControllers, own_name: str, client: Client) -> None:
    reflector = Reflector(
        client,
        placements.PLACED,
        on_batch=lambda batch: controllers.update_records(_changes(batch)),
        labels=placements.READER_PREFIX + own_name,
    )
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(reflector.run())
            await reflector.synced.wait()
            controllers.set_records({name: item for (_, name), item in reflector.objects.items()})
    finally:
        controllers.set_records(None)


def _changes(batch: Sequence[Event]) -> dict[str, Any]:
    return {
        event.object.metadata.name: None if event.type is EventType.DELETED else event.object
        for event in batch
    }


async def clean_up(context: FederationContext) -> None:
    """Delete the records and reports after leaving. Placed objects and templates stay.

    So do the reports of started Jobs, which must not start again if the cluster rejoins.
    """
    cache, caller = context.cache, identity.for_controller(PlacementApplier.name)
    reports = [
        item for item in cache.list(placements.REPORTS) if not item.message.report.startedJobs
    ]
    intents = [
        Intent(IntentVerb.DELETE, *item.key) for item in (*cache.list(placements.PLACED), *reports)
    ]
    for result in await context.registry.commit(intents, caller, term=context.term):
        if isinstance(result, ApiError) and result.reason is not Reason.NOT_FOUND:
            raise result


FEATURE = FederationFeature("placement", run, clean_up)
