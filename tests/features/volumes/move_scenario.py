"""An in-memory cluster in which a pod's volumes move to another node."""

from __future__ import annotations

from typing import Any

import numpy as np

from holdfast.api.features.volumes import moves
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import eviction
from holdfast.api.objects.storage import claims, directories
from holdfast.control.controllers.persistentvolume.binder import ClaimBinder
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.volumes.moves import targets
from holdfast.control.features.volumes.moves.controller import StepReport, VolumeMoveController
from holdfast.control.scheduler.placement import create_view
from tests.support import volumes
from tests.support.objects import claim, pod
from tests.support.world import World

STEPS = ("Place", "Copy", "Stopping", "FinalCopy", "Install")
"""The places at which a move can be, in order. "Stopping" waits for the pod to end."""


class MoveScenario:
    """The pod "db" on node n1 with the claims "data" and "wal", and an empty node n2."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.controller = VolumeMoveController()

    async def set_up(self) -> None:
        world = self.world

        def equip(node: Any) -> None:
            node.status.declaredFeatures.extend([moves.FEATURE, claims.CLAIMS_FEATURE])
            node.status.allocatable.get_or_create("pods").string = "10"

        def mark_created(volume: Any) -> None:
            volume.metadata.annotations[directories.ANNOTATION] = "Created"

        for name in ("n1", "n2"):
            await world.node(name)
            await world.change("nodes", name, equip, "status")
            await world.change("nodes", name, lambda node: node.spec.ClearField("taints"))
        await world.create(claims.CLASSES, volumes.storage_class())
        for name in ("data", "wal"):
            await world.create(claims.CLAIMS, claim(name, storageClassName="local"))
        await self.add_pod("db")
        world.start(ClaimBinder())
        await world.settle()
        for volume in self.volumes:
            await world.change(claims.VOLUMES, volume.metadata.name, mark_created)
        await self.new_leader()

    async def add_pod(self, name: str) -> None:
        spec = volumes.mounting("data", "wal", nodeName="n1", automountServiceAccountToken=False)
        await self.world.create("pods", pod(name, **spec))

    @property
    def volumes(self) -> list[Any]:
        return self.world.all(claims.VOLUMES, "")

    @property
    def status(self) -> Any:
        return self.world.get(moves.RESOURCE, "move").status

    def places(self) -> set[tuple[str, str]]:
        """Return the node and the holder of the volumes."""
        return {(node_of(volume), claims.holding_move(volume)) for volume in self.volumes}

    async def settle(self) -> None:
        await self.world.settle(agents=False)

    async def new_leader(self) -> None:
        self.controller = VolumeMoveController()
        self.world.start(self.controller)
        await self.settle()

    async def create(self, name: str = "move", **spec: Any) -> None:
        metadata = {"name": name, "namespace": "default"}
        spec = {"claimName": "data", "force": True, **spec}
        await self.world.create(moves.RESOURCE, {"metadata": metadata, "spec": spec})
        await self.settle()

    async def report(self, **fields: Any) -> None:
        move = self.world.get(moves.RESOURCE, "move")
        report = StepReport(move.status.stepNumber, is_done=True, node="n2")._replace(**fields)
        self.controller.add_report(move.metadata.uid, report)
        decision = self.controller.reconcile(
            self.world.cache, ReconcileKey("default", "move"), self.world.now
        )
        await self.world.do(*decision.intents)
        await self.settle()

    async def finish(self, step: str) -> None:
        assert (self.status.step or self.status.phase) == step
        if step == "Stopping":
            await self.world.settle()
        else:
            await self.report()

    async def advance_to(self, step: str, **spec: Any) -> None:
        await self.create(**spec)
        for earlier in STEPS[: STEPS.index(step)]:
            await self.finish(earlier)

    async def add_budget(self, allowed: int) -> None:
        spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
        metadata = {"name": "db", "namespace": "default"}
        await self.world.create(eviction.RESOURCE, {"metadata": metadata, "spec": spec})
        await self.allow(allowed)

    async def allow(self, count: int) -> None:
        def set_status(budget: Any) -> None:
            budget.status.observedGeneration = budget.metadata.generation
            budget.status.disruptionsAllowed = count
            budget.status.currentHealthy = 1 + count

        await self.world.change(eviction.RESOURCE, "db", set_status, "status")

    async def add_clone(self, name: str = "copy", size: str = "1Gi") -> None:
        source = {"kind": "PersistentVolumeClaim", "name": "wal"}
        tree = claim(name, size, storageClassName="local", dataSource=source)
        await self.world.create(claims.CLAIMS, tree)
        self.world.start(ClaimBinder(), self.controller)
        await self.settle()

    async def fill_clone(self) -> None:
        await self.world.change(
            claims.VOLUMES,
            self.world.get(claims.CLAIMS, "copy").spec.volumeName,
            lambda volume: volume.metadata.annotations.update({directories.ANNOTATION: "Created"}),
        )
        await self.settle()

    async def set_finalizers(self, *finalizers: str) -> None:
        def change(claim: Any) -> None:
            claim.metadata.finalizers[:] = [claims.CLAIM_PROTECTION, *finalizers]

        await self.world.change(claims.CLAIMS, "wal", change)
        await self.settle()

    async def choose(self) -> str:
        table = create_view(self.world.cache).table
        for node in self.world.all("nodes", ""):
            table.set_node(node)
        move = self.world.get(moves.RESOURCE, "move")
        return await targets.choose(self.world.cache, table, np.random.default_rng(1), move)
