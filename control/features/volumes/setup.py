"""Adds snapshots, clones, moves and deleted volumes to a control node."""

from __future__ import annotations

from collections.abc import Iterator

from holdfast.api.features.volumes import snapshots
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import (
    ControllerInputs,
    ControlManager,
    LeaderTerm,
    RpcGuards,
    Running,
)
from holdfast.control.features.volumes import snapshot_class
from holdfast.control.features.volumes.deleted_service import DeletedVolumeService
from holdfast.control.features.volumes.local_driver import LocalCsiDriver
from holdfast.control.features.volumes.moves import forecast_service
from holdfast.control.features.volumes.moves.component import MoveDependencies, run_moves
from holdfast.control.features.volumes.usage_service import VolumeUsageService
from holdfast.control.registry.shipped_crds import CrdBundle

VOLUME_SNAPSHOTS = CrdBundle(snapshots.GROUP, "volume_snapshots")


def register(manager: ControlManager) -> None:
    """Add the APIs, the driver of the built-in class and the leader's components."""
    hooks, cache, registry, clock = manager.hooks, manager.cache, manager.registry, manager.clock

    def add_local_driver(inputs: ControllerInputs) -> None:
        inputs.drivers = LocalCsiDriver(cache, manager.volume_agents, inputs.drivers, clock)

    def move_volumes(term: LeaderTerm) -> Running:
        streams, table, rng = manager.streams, term.node_table, manager.new_rng()
        dependencies = MoveDependencies(cache, registry, streams, clock, term.recorder, table, rng)
        return run_moves(dependencies, term.number)

    def services(rpc: RpcGuards) -> Iterator[ServiceHandler]:
        usage = VolumeUsageService(cache, manager.streams)
        yield from usage.handlers(rpc)
        yield from forecast_service.handlers(manager, rpc)
        yield from DeletedVolumeService(cache, registry, clock, usage.usage_of).handlers(rpc)

    hooks.crds.append(VOLUME_SNAPSHOTS)
    hooks.services.append(services)
    hooks.controller_inputs.append(add_local_driver)
    hooks.leader_components |= {
        "volume-moves": move_volumes,
        "snapshot-class": lambda term: snapshot_class.run(registry, cache, term.number),
    }
