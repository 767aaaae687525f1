"""Adds the controllers and the service that bring deleted built-in objects back."""

from __future__ import annotations

from collections.abc import Iterator

from holdfast.api.features.builtin_objects import SERVICE
from holdfast.api.rpc.v1.builtin_objects_pb2 import RestoreBuiltinsRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.cluster.manager import ControlManager, RpcGuards
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.builtin_objects.keeper import BuiltinObjectsController
from holdfast.control.features.builtin_objects.losses import LostResourcesController
from holdfast.control.features.builtin_objects.service import BuiltinObjectsService
from holdfast.control.features.federation.crds import MCS_API
from holdfast.control.registry.bootstrap import required_objects
from holdfast.control.registry.shipped_crds import CrdBundle
from holdfast.control.rpc.interceptors import leader_only, unary


def register(manager: ControlManager) -> None:
    """Add the feature to a control node."""

    def bundles() -> list[CrdBundle]:
        """Return the shipped CRDs. Features that register later may add theirs."""
        return [*(item for item in manager.hooks.crds if isinstance(item, CrdBundle)), MCS_API]

    def services(rpc: RpcGuards) -> Iterator[ServiceHandler]:
        service = BuiltinObjectsService(manager.cache, manager.registry, bundles())
        restore = leader_only(rpc.require, service.restore)
        handler = unary("BuiltinObjects/Restore", rpc.authenticate, RestoreBuiltinsRequest, restore)
        yield ServiceHandler(SERVICE, {"Restore": handler})

    keeper = ControllerRegistration(
        create=lambda _: BuiltinObjectsController(required_objects(manager.registry.ranges)),
        runs_in_plan=False,
    )
    losses = ControllerRegistration(
        create=lambda _: LostResourcesController({bundle.group for bundle in bundles()}),
        runs_in_plan=False,
    )
    manager.hooks.controller_inputs.append(lambda inputs: inputs.extra.extend((keeper, losses)))
    manager.hooks.services.append(services)
    manager.planner.hooks.live_data.append(
        lambda: manager.term and manager.term.controller(BuiltinObjectsController)
    )
